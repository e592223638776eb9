"""Who gets into the console, and what each role may do."""

import io
import re
from contextlib import closing
from pathlib import Path

import httpx
import pytest
from fastapi.routing import APIRoute

from notify.config.web import ROLES, ConsoleSettings
from notify.errors import ConfigError
from notify.stores.redis.connection import SharedRedis
from notify.web.console.app import SCREENS
from tests.interfaces.console.configuring import configure, without_console
from tests.support.deployment import Deployment

pytestmark = [pytest.mark.broker, pytest.mark.redis]

PROXY = """
login = "proxy"
trusted_proxies = ["127.0.0.1/32"]
groups = { viewers = "viewer", supports = "support", operators = "operator" }
"""
ROUTES = [
    (method, route.path)
    for router in SCREENS
    for route in router.routes
    if isinstance(route, APIRoute) and route.path not in ("/login", "/logout")
    for method in route.methods or ()
]


def call(http: httpx.Client, method: str, path: str, group: str = "") -> httpx.Response:
    headers = {"X-Forwarded-User": "ann", "X-Forwarded-Groups": f"staff, {group}"}
    return http.request(method, re.sub("{.*?}", "1", path), headers=headers if group else {})


def log_in(http: httpx.Client, name: str, password: str, next: str = "/") -> httpx.Response:
    return http.post("/login", data={"name": name, "password": password, "next": next})


def set_user(site: Deployment, *arguments: str) -> str:
    done = site.cli("console-user", "set", *arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.mark.parametrize(
    "listen", ["0.0.0.0:1", "[::]:1", "10.0.0.1:1", "127.0.0.1.example.com:1", "localhost.test:1"]
)
def test_an_address_that_others_reach_needs_a_login(listen: str) -> None:
    with pytest.raises(ConfigError, match=r"console\.login"):
        ConsoleSettings(listen=listen, login="none").check_login()
    with pytest.raises(ConfigError, match=r"console\.trusted_proxies"):
        ConsoleSettings(listen=listen, login="proxy", groups={"*": "viewer"}).check_login()
    ConsoleSettings(listen=listen, login="users").check_login()


def test_a_login_that_does_not_fit_is_refused_by_reload_check_and_start(
    site: Deployment, http: httpx.Client, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    configure(site, 'login = "none"')
    configure(site, 'login = "proxy"\ngroups.a = "viewer"', until="new configuration refused")
    assert http.get("/").status_code == 200
    assert "console.trusted_proxies" in site.cli("config", "check").stderr
    monkeypatch.setitem(site.environ, "NOTIFY_API_LISTEN", f"{tmp_path}/api")
    monkeypatch.setitem(site.environ, "NOTIFY_CONSOLE_LISTEN", "192.0.2.1:8461")
    (site.settings.directory / "notify.toml").write_text(
        f'{without_console(site)}[console]\nlogin = "none"\n'
    )
    started = site.run("api")
    assert started.returncode == 3
    assert "console.login" in started.stderr


def test_without_a_stated_login_every_page_only_names_the_setting(site, http):
    configure(site, "# no login is stated")
    origin = {"Origin": site.console_url}
    for response in (http.get("/"), http.get("/dead"), http.post("/login", headers=origin)):
        assert (response.status_code, "console.login" in response.text) == (403, True)
    assert httpx.get(f"{site.api_url}/v1/openapi.json").status_code == 200
    checked = site.cli("config", "check")
    assert (checked.returncode, "console.login: must be set" in checked.stderr) == (3, True)
    configure(site, 'login = "none"')
    assert (http.get("/").status_code, site.cli("config", "check").returncode) == (200, 0)


def test_without_a_login_it_answers_its_own_machine_only(
    site: Deployment, http: httpx.Client
) -> None:
    configure(site, 'login = "none"')
    for host in ("localhost:9000", "127.0.0.1", "[::1]:8461"):
        assert http.get("/", headers={"Host": host}).status_code == 200
    for name, value in (
        ("Host", "rebound.example:8461"),
        ("Host", "localhost.rebound.example"),
        ("Forwarded", "for=192.0.2.1"),
        ("X-Forwarded-For", "127.0.0.1"),
        ("X-Forwarded-User", "ann"),
    ):
        assert http.get("/", headers={name: value}).status_code == 403, value
    assert http.get("/login").status_code == 404


def test_forms_of_other_sites_are_refused_and_every_answer_has_the_policy(
    site: Deployment, http: httpx.Client
) -> None:
    configure(site, 'login = "none"')
    assert http.post("/", data={"text": "x" * 200_000}).status_code == 413
    del http.headers["Origin"]
    for headers, status in (
        ({"Sec-Fetch-Site": "same-origin"}, 303),
        ({"Origin": site.console_url}, 303),
        ({"Sec-Fetch-Site": "same-site", "Origin": site.console_url}, 403),
        ({"Origin": "http://127.0.0.1:1"}, 403),
        ({"Origin": "null"}, 403),
        ({}, 403),
    ):
        answer = http.post("/", data={"text": "+491701234567"}, headers=headers)
        assert answer.status_code == status, headers
        assert answer.headers["Content-Security-Policy"].startswith("default-src 'none'")
        assert answer.headers["Cache-Control"] == "no-store"


def test_no_route_is_open_and_each_change_needs_its_role(
    site: Deployment, http: httpx.Client
) -> None:
    configure(site, PROXY)
    assert len(ROUTES) > 15
    for method, path in ROUTES:
        assert call(http, method, path).status_code == 403, path
        assert call(http, method, path, "strangers").status_code == 403, path
        if method == "POST":
            statuses = {role: call(http, method, path, f"{role}s").status_code for role in ROLES}
            least = next(role for role in ROLES if statuses[role] != 403)
            search = path in ("/", "/dead", "/activity", "/actions")
            of_one = re.match(
                "/notif|/seq|/suppr|/dead/|/people|/tenants(?!.*/resend)|.*/reveal", path
            )
            assert least == ("viewer" if search else "support" if of_one else "operator"), path
    configure(site, 'login = "users"')
    for method, path in ROUTES:
        assert call(http, method, path, "operators").headers["Location"].startswith("/login")


def test_a_proxys_headers_count_from_its_address_or_socket_only(
    site: Deployment, http: httpx.Client, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    configure(site, PROXY)
    assert ">operator<" in call(http, "GET", "/", "viewers,operators").text
    groups = [("X-Forwarded-Groups", each) for each in ("operators", "viewers")]
    assert http.get("/", headers=[("X-Forwarded-User", "ann"), *groups]).status_code == 403
    for name in ("API", "CONSOLE"):
        monkeypatch.setitem(site.environ, f"NOTIFY_{name}_LISTEN", f"{tmp_path}/{name}")
    site.until_logged(site.start("api"), '"event":"ready"')
    for transport, status in (
        (httpx.HTTPTransport(local_address="127.0.0.2"), 403),
        (httpx.HTTPTransport(uds=f"{tmp_path}/CONSOLE"), 200),
    ):
        with httpx.Client(base_url=site.console_url, transport=transport, timeout=30) as other:
            assert call(other, "GET", "/", "viewers").status_code == status


def test_a_session_ends_by_logout_a_new_password_and_removal(
    site: Deployment, http: httpx.Client
) -> None:
    configure(site, 'login = "users"')
    name = "ann.lee@example.com"
    password = set_user(site, name, "--role", "viewer")
    users = site.settings.directory / "console-users.toml"
    assert password not in users.read_text()
    assert not users.stat().st_mode & 0o007

    answer = log_in(http, name, password, "/actions?actor=x")
    assert answer.headers["Location"] == "/actions?actor=x"
    assert "HttpOnly" in answer.headers["Set-Cookie"]
    with closing(SharedRedis(site.settings.redis.url)) as redis:
        (key,) = redis.client.scan_iter(f"{site.prefix}:console:session:*", count=10_000)
        assert 7 * 3600 < redis.client.ttl(key) <= 8 * 3600
    assert http.get("/suppressions/add").status_code == 403
    set_user(site, name, "--role", "support")
    assert http.get("/suppressions/add").status_code == 200
    http.post("/logout")
    stolen = {"Cookie": answer.headers["Set-Cookie"].partition(";")[0]}
    assert http.get("/", headers=stolen).status_code == 303

    assert log_in(http, name, password, "//evil.example").headers["Location"] == "/"
    password = set_user(site, name, "--password", "random")
    assert http.get("/").status_code == 303
    assert log_in(http, name, password, "/\\evil.example").headers["Location"] == "/"
    assert http.get("/").status_code == 200
    assert name in site.cli("console-user", "list").stdout
    assert site.cli("console-user", "remove", name).returncode == 0
    assert http.get("/").status_code == 303


def test_guessing_is_throttled_and_tells_no_names(
    site: Deployment, http: httpx.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    configure(site, 'login = "users"')
    monkeypatch.setattr("sys.stdin", io.StringIO("short\ncorrect horse battery\n"))
    arguments = "bob", "--role", "viewer", "--password", "ask"
    assert "at least 12" in site.cli("console-user", "set", *arguments).stderr
    set_user(site, *arguments)
    nobody = log_in(http, "hunter2", "guess").text
    for _ in range(5):
        assert log_in(http, "bob", "guess").text == nobody.replace("hunter2", "bob")
    assert log_in(http, "bob", "correct horse battery").status_code == 429
    assert "hunter2" not in site.processes[0].text()


def test_an_error_in_the_file_of_users_is_named_and_lets_nobody_in(
    site: Deployment, http: httpx.Client
) -> None:
    configure(site, 'login = "users"')
    users = site.settings.directory / "console-users.toml"
    users.write_text('[carol]\nrole = "admin"\npassword_hash = "in-the-clear"\n')
    problems, answer = site.cli("config", "check").stderr, http.get("/")
    users.unlink()
    assert "console-users.toml: carol.role" in problems
    assert "in-the-clear" not in problems
    assert answer.status_code == 503
    assert "carol" not in answer.text


def test_a_viewer_cannot_guess_at_content_and_is_offered_no_change(
    site: Deployment, http: httpx.Client
) -> None:
    configure(site, PROXY)
    assert call(http, "GET", "/dead?since=1d&text=a", "supports").status_code == 200
    for path in ("/dead", "/dead/export.csv", "/replay"):
        assert call(http, "GET", f"{path}?since=1d&text=a", "viewers").status_code == 403
    assert "/pause" in call(http, "GET", "/providers", "operators").text
    assert "/pause" not in call(http, "GET", "/providers", "viewers").text
