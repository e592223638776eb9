"""Clocks, calendars and the formats of times.

``clock`` has the time that all hosts of an installation share, and ``times`` converts and formats
times. ``local_time`` supports sending at a time of day in each person's own zone. ``months`` has
the calendar months by which usage is reported, and ``lifetimes`` limits the age of connections.
"""
