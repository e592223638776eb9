"""Finds, exports and erases the data of one ``subject``.

``personal_data`` orders the steps. ``people``, ``content``, ``schedules`` and ``sequences`` each
handle one kind of data.
"""
