"""A private nginx with the configuration from the guide."""

import os
import re
import shutil
import subprocess
from contextlib import contextmanager

from tests.support.deployment import ROOT
from tests.support.ports import is_listening, refused_port
from tests.support.waiting import eventually

TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


@contextmanager
def documented_proxy(folder, api_url):
    """Yields its URL. It has no TLS, and its internal network is 127.0.0.1 alone."""
    guide, port = (ROOT / "ops/guides/production.md").read_text(), refused_port()
    site = re.search(r"```nginx /etc/nginx/conf.d/notify.conf\n(.*?)```", guide, re.DOTALL)[1]
    prefixed = re.search(r"```nginx \S+prefix.conf\n(.*?)```", guide, re.DOTALL)[1]
    site = site.replace("  location / {", f"{prefixed}location / {{", 1)
    site = (
        re.sub(r"ssl_certificate.*", "", site)
        .replace("443 ssl", f"127.0.0.1:{port}")
        .replace("127.0.0.1:8460", api_url.removeprefix("http://"))
        .replace("10.0.0.0/8", "127.0.0.1")
    )
    main = re.search(r"```nginx /etc/nginx/nginx.conf\n(.*?)```", guide, re.DOTALL)[1]
    paths = "".join(f"{each}_temp_path {folder};" for each in TEMPORARY)
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {folder}/pid; {main}"
        f" http {{ access_log off; {paths}\n{site} }}"
    )
    program = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
    assert program, "nginx is missing; run: ops/setup --tests"
    with subprocess.Popen([program, "-p", folder, "-c", "nginx.conf", "-e", "error.log"]) as nginx:

        def listens():
            assert nginx.poll() is None, (folder / "error.log").read_text()
            return is_listening(port)

        try:
            eventually(listens, "nginx listens")
            yield f"http://127.0.0.1:{port}"
        finally:
            nginx.terminate()
