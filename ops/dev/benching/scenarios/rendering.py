"""Rendering an HTML email of 30 kB, with and without a text part that is derived from it."""

import json
import os
from typing import Final

from benching.children import ROOT, Child
from benching.deliveries import SECONDS
from benching.newsletter import write_template
from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Aim, Figure, Findings, Run

WITH_TEXT: Final = "HTML and derived text"
WITHOUT: Final = "HTML only"


def _renderer(stage: Stage, *, text_from_html: bool) -> Contestant:
    templates, count = stage.new_file("templates"), stage.sizes.rendered
    write_template(templates, text_from_html=text_from_html)
    command = str(stage.checkout.python), "-m", "benching.renderer", str(templates), str(count)
    environ = {**os.environ, "PYTHONPATH": str(ROOT / "ops/dev")}
    environ.pop("PYTHONSAFEPATH", None)

    def render(_number: int) -> Run:
        child = Child(command, environ, stage.new_file("render.log"), stage.checkout.root)
        child.wait(SECONDS)
        seconds, payload = json.loads(child.text())
        return Run(
            figures=(
                Figure(name="Rate", unit="per second", value=1 / seconds),
                Figure(name="CPU", unit="µs each", value=seconds * 1e6),
            ),
            facts={"count": count, "ids": "none", "payload": payload, "counted at": "the result"},
        )

    if text_from_html:
        return Contestant(name=WITH_TEXT, run=render, targets={"f1eb9325": 0.3})
    return Contestant(name=WITHOUT, run=render, compared=False)


def own(stage: Stage) -> list[Contestant]:
    return [_renderer(stage, text_from_html=True)]


def run(stage: Stage) -> Findings:
    contestants = [*own(stage), _renderer(stage, text_from_html=False)]
    aims = (Aim(of=f"{WITH_TEXT}: CPU", to=f"{WITHOUT}: CPU"),)
    return Findings(runs=alternate(contestants, stage.sizes.rounds), aims=aims)
