"""Starts a sequence: expands one request into ordinary runs, which are accepted like any others.

- ``request``: ``SequenceRequest``, and its checks against the sequence's file
- ``planning``: the instants of the steps
- ``steps``: the request for each step's run or broadcast
- ``starting``: stores the plan and the steps, and completes what an interrupted start has left
"""
