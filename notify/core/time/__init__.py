"""Clocks and calendars.

``clock`` has the site's time, and ``times`` the formats. ``local_time`` is a time in each person's
own zone, ``months`` are the periods of usage, and ``lifetimes`` limit the age of connections.
"""
