"""Draws the dashboards of ops/grafana as PNG files beside this one, from real measurements.

Notify runs for twelve minutes with the shipped configuration, and a Prometheus with the shipped
rules watches it. The measurements stay in var/dashboards; while they do, this script only draws.
Layout, titles, queries, legends and units come from the dashboards' JSON.
"""

import json
import random
import re
import secrets
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from io import BytesIO
from math import nan
from pathlib import Path
from string import Template
from typing import Any

import requests
from matplotlib import pyplot, ticker
from matplotlib.axes import Axes
from PIL import Image
from tenacity import Retrying, stop_after_delay, wait_fixed

from notify import load_settings
from notify.local import processes
from notify.local.servers import PrivateServers, ports
from notify.operations.api_keys import create_key
from notify.testing.sandbox import Answer, Sandbox

PICTURES = Path(__file__).resolve().parents[2] / "pictures"
ROOT = PICTURES.parents[1]
DATA = ROOT / "var" / "dashboards"
# In seconds. Rates need the warm-up, which is not drawn.
WARM_UP, DURATION, STEP = 60, 660, 15
OUTAGE = range(150, 350)
VARIABLES = {"__rate_interval": "1m", "channel": "sms", "priority": ".*"}
# A cell of Grafana's grid, which is 24 cells wide, in pixels.
CELL_WIDTH, CELL_HEIGHT = 50, 21
UNITS = {"short": "", "s": "s", "ops": "/s", "bytes": "B", "percentunit": "%"}


def wait_until_ready(url: str) -> None:
    for attempt in Retrying(stop=stop_after_delay(60), wait=wait_fixed(0.5)):
        with attempt:
            requests.get(url, timeout=5).raise_for_status()


@contextmanager
def prometheus() -> Iterator[str]:
    """Runs Prometheus, and yields its URL."""
    address = f"127.0.0.1:{ports.choose(['prometheus'])['prometheus']}"
    shutil.copytree(ROOT / "ops/prometheus", DATA / "monitoring", dirs_exist_ok=True)
    config = DATA / "monitoring/prometheus.yml"
    # The simulated outage must not reach an Alertmanager on this host.
    config.write_text(re.sub(r"(?m)^alerting:\n( .*\n)+", "", config.read_text()))
    command = [
        "prometheus",
        f"--config.file={config}",
        f"--storage.tsdb.path={DATA / 'prometheus'}",
        f"--web.listen-address={address}",
        "--log.level=error",
    ]
    with subprocess.Popen(command) as process:
        try:
            wait_until_ready(f"http://{address}/-/ready")
            yield f"http://{address}"
        finally:
            process.terminate()


def configure(address: str) -> tuple[dict[str, str], str]:
    """Returns the variables for an API with receipts at this address, and a key for it."""
    config = shutil.copytree(ROOT / "config", DATA / "config", dirs_exist_ok=True)
    secret = DATA / "receipts-secret"
    secret.write_text(secrets.token_hex(32))
    _, key = create_key(
        config,
        name="shop",
        scopes=["send"],
        priorities=["urgent", "normal"],
        expires=datetime.now(UTC) + timedelta(days=90),
    )
    variables = {
        "NOTIFY_CONFIG": str(config),
        "NOTIFY_API_LISTEN": address,
        "NOTIFY_RECEIPTS_URL": f"http://{address}/receipts",
        "NOTIFY_RECEIPTS_SECRET_FILE": str(secret),
    }
    return variables, key


def play_outage() -> int:
    """Sends on all channels while the SMS gateway fails and recovers. Returns when that began."""
    with ExitStack() as stack:
        servers = stack.enter_context(PrivateServers(DATA / "servers", fresh=True))
        sandbox = stack.enter_context(Sandbox())
        api = f"127.0.0.1:{ports.choose(['api'])['api']}"
        variables, key = configure(api)
        environ = processes.environment(servers, sandbox, DATA, "dashboards") | variables
        settings = load_settings(environ=environ)
        stack.enter_context(processes.own_virtual_host(settings))
        commands = processes.commands()
        commands |= {name: processes.notify(name) for name in ("exporter", "api")}
        stack.enter_context(
            processes.Supervisor(commands, logs=DATA / "log", environ=environ, announce=print)
        )
        processes.wait_until_consumed(settings)
        wait_until_ready(f"http://{api}/ready")
        session = stack.enter_context(requests.Session())
        session.headers["Authorization"] = f"Bearer {key}"

        phone, refused, hook = "+491701234567", "+491701234400", f"{sandbox.http_url}/hook/orders"
        schedule = ("add", "report", "webhook", hook, "--data", "1", "--every", "1m")
        subprocess.run(processes.notify("schedule", *schedule), env=environ, check=True)
        sandbox.script(refused, then=Answer(status=400))
        traffic: list[dict[str, Any]] = [
            {"channel": "sms", "recipient": phone, "body": "Shipped"},
            {
                "channel": "sms",
                "recipient": phone,
                "body": "Your driver is here",
                "priority": "urgent",
            },
            {"channel": "sms", "recipient": refused, "body": "Shipped"},
            {"channel": "email", "recipient": "ada@example.com", "subject": "Hi", "body": "Hi"},
            {"channel": "webhook", "recipient": hook, "data": 7, "priority": "urgent"},
        ]
        began = int(time.time()) + WARM_UP
        while (second := int(time.time()) - began) <= DURATION:
            status = 500 if second in OUTAGE else 200
            sandbox.script(phone, then=Answer(status=status, delay=random.uniform(0.05, 0.3)))
            (body,) = random.choices(traffic, weights=(36, 18, 1, 15, 30))
            session.post(f"http://{api}/v1/notifications", json=body, timeout=30).raise_for_status()
            time.sleep(random.expovariate(5))
        return began


def draw_panel(axes: Axes, panel: dict[str, Any], url: str, began: int) -> None:
    times = range(began, began + DURATION + 1, STEP)
    table = panel["type"] == "table"
    if table:  # shows only the last instant
        times = times[-1:]
    unit = UNITS[panel["fieldConfig"]["defaults"]["unit"]]
    for target in panel["targets"]:
        query = Template(target["expr"]).substitute(VARIABLES)
        parameters = {"query": query, "start": times[0], "end": times[-1], "step": STEP}
        response = requests.get(f"{url}/api/v1/query_range", params=parameters, timeout=30)
        response.raise_for_status()
        legend = Template(re.sub(r"\{\{(\w+)\}\}", r"${\1}", target["legendFormat"]))
        for series in response.json()["data"]["result"]:
            values = dict(series["values"])
            axes.plot(
                [(at - began) / 60 for at in times],
                [float(values.get(at, nan)) for at in times],
                label=legend.substitute(series["metric"]),
            )
    axes.set_title(panel["title"], loc="left")
    labels = [str(line.get_label()) for line in axes.lines]
    if table or not labels:
        axes.text(0.03, 0.92, "\n".join(labels) or "No data", va="top", transform=axes.transAxes)
        axes.set(xticks=[], yticks=[])
        return
    # The upper part is left free for the legend.
    top = 2.8 * (max(0, axes.dataLim.y1) or 1)
    axes.set(xlim=(0, DURATION / 60), ylim=(-top / 40, top))
    axes.xaxis.set_major_formatter("{x:g} min")
    axes.locator_params(nbins=4)
    if unit in ("s", "B"):
        axes.yaxis.set_major_formatter(ticker.EngFormatter(unit))
    elif unit == "%":
        axes.yaxis.set_major_formatter(ticker.PercentFormatter(1))
    else:
        axes.yaxis.set_major_formatter("{x:g}" + unit)
    columns = 2 if panel["gridPos"]["w"] >= 8 else 1
    axes.legend(
        loc="upper left",
        ncols=columns,
        frameon=False,
        labelspacing=0.1,
        handlelength=1,
        borderpad=0,
    )


def draw(path: Path, url: str, began: int) -> None:
    panels = json.loads(path.read_text(encoding="utf-8"))["panels"]
    rows = 1 + max(panel["gridPos"]["y"] + panel["gridPos"]["h"] for panel in panels)
    figure = pyplot.figure(figsize=(24 * CELL_WIDTH / 100, rows * CELL_HEIGHT / 100), dpi=100)
    for panel in panels:
        x, y, width, height = (panel["gridPos"][key] for key in "xywh")
        bottom = 1 - (y + height) / rows
        if panel["type"] == "row":
            figure.text(0.008, bottom, panel["title"], size=11, weight="bold")
        else:
            box = ((x + 1.1) / 24, bottom + 1 / rows, (width - 1.4) / 24, (height - 2.4) / rows)
            draw_panel(figure.add_axes(box), panel, url, began)
    note = f"Drawn from {path.relative_to(ROOT)} and real measurements; not a screenshot of Grafana"
    figure.text(0.99, 0.3 / rows, note, ha="right", color="grey")
    figure.savefig(png := BytesIO())
    # A palette makes the file a quarter of the size.
    Image.open(png).quantize(128).save(PICTURES / f"dashboard-{path.stem}.png", optimize=True)


def main() -> None:
    pyplot.rcParams.update({"font.size": 7.5, "legend.fontsize": 6.5, "axes.edgecolor": "0.8"})
    began = DATA / "began"
    with prometheus() as url:
        if not began.exists():
            began.write_text(str(play_outage()))
        for path in (ROOT / "ops" / "grafana").glob("*.json"):
            draw(path, url, int(began.read_text()))


if __name__ == "__main__":
    main()
