"""Reads a finished email as a mail client does. ``core.fields.mime`` locates its headers and parts.

``charsets`` is the one decoder of text, which bounces use too. ``headers`` and ``parts`` read with
it, and never fail. ``layout`` decides what a mail client shows, and what is a file. ``content``
lists every text, for the console and for redaction. ``short_lines`` repairs what a mail server
would refuse.
"""
