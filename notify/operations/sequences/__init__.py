"""Sequences after their start: ``status`` looks one up, and ``ending`` acknowledges or cancels it.

``intake.sequences`` starts them, and ``checks`` finds the files that cannot work on a site.
"""
