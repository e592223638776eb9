"""Sequences, for the API, the commands and the console. ``intake.sequences`` plans and stores them.

- ``starting``: an operator's start
- ``ending``: acknowledging and cancelling
- ``checks``: the files that cannot work on a site
"""
