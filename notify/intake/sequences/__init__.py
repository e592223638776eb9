"""Starts sequences: series of timed notifications, such as reminders before an appointment.

A file in the configuration lists a sequence's steps. One request starts all of them: each step
becomes an ordinary request to send a workflow to a person or a topic, and is accepted like any
other. The steps' times are stored as the sequence's *plan*.

- ``request``: ``SequenceRequest``, and its checks against the sequence's file
- ``planning``: when each step is due, and when it expires
- ``steps``: builds the plan, and the request for each step
- ``starting``: stores the plan and the steps, and completes what an interrupted start has left
"""
