"""Stands in for updates of the system's time zone database, compiled by the real ``zic``."""

import shutil
import subprocess
import zoneinfo
from itertools import count

import pytest

ZONE = "America/Vancouver"


@pytest.fixture
def install_rules(tmp_path):
    """A function that gives ``ZONE`` a fixed offset, such as "-7" or "-7:30", in this process."""
    years = count(3000)

    def install(offset, version=None):
        folder = tmp_path / f"{next(years)}a"
        folder.mkdir()
        source = folder / "tzdata.zi"
        source.write_text(f"# version {version or folder.name}\nZone {ZONE} {offset} - TST\n")
        subprocess.run([shutil.which("zic") or "/usr/sbin/zic", "-d", folder, source], check=True)
        zoneinfo.reset_tzpath([str(folder)])
        zoneinfo.ZoneInfo.clear_cache(only_keys=[ZONE])
        return folder

    yield install
    zoneinfo.reset_tzpath()
    zoneinfo.ZoneInfo.clear_cache(only_keys=[ZONE])
