"""``config check`` and ``doctor`` name a libcurl that is unfit for an HTTP/2 provider."""

from types import SimpleNamespace

import pycurl
import pytest

from tests.maintenance.doctor.examining import examined
from tests.support.cli.running import offline
from tests.support.deployment import ROOT

__all__ = ["offline"]


@pytest.mark.parametrize(
    ("version", "http2", "push", "problem"),
    [
        ("7.88.1", True, True, "libcurl 7.88.1 cannot report a refused HTTP/2 stream"),
        ("8.18.9", True, True, "libcurl 8.18.9 cannot report a refused HTTP/2 stream"),
        ("8.24.0", False, True, "libcurl 8.24.0 was built without HTTP/2"),
        ("8.19.0", True, True, ""),
        ("9.0.0", True, True, ""),
        ("7.88.1", False, False, ""),
    ],
)
def test_an_unfit_libcurl_is_named(offline, tmp_path, monkeypatch, version, http2, push, problem):
    number = int.from_bytes(bytes(map(int, version.split("."))), "big")
    info = (11, version, number, "Linux", pycurl.VERSION_HTTP2 * http2)
    monkeypatch.setattr(pycurl, "version_info", lambda: info)
    monkeypatch.setattr("notify.maintenance.doctor.time", SimpleNamespace(sleep=lambda _: None))
    if push:
        shipped = (ROOT / "config/channels/optional/push.toml").read_text()
        (tmp_path / "channels/push.toml").write_text(shipped)

    checked = offline("config", "check")
    warnings = [line for line in checked.out.splitlines() if "libcurl" in line]
    severity, messages = examined(offline("doctor", "--json"))["libcurl"]
    assert checked.code == 0
    if problem:
        assert (severity, warnings) == ("warning", [f"warning: {each}" for each in messages])
        assert [each.startswith(f"provider ios: {problem}") for each in messages] == [True]
    else:
        assert (severity, warnings) == ("fine", [])
