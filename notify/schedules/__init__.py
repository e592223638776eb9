"""Notifications at set times: stored in Redis under RedBeat's keys, and fired by ``notify beat``.

- ``schedule``: the value; ``recurrence`` computes its planned instants
- ``store``: ``Schedules``, which checks, adds, edits and removes them
- ``planning`` decides what is due, and ``editing`` what an edit keeps pending
- ``begun``: a topic's occurrences that are published early, and wait for people's zones
- ``notices``: what views add about those, and about suppressed recipients
- ``publishing``: sends an occurrence, with the few checks that are repeated then
- ``once``: notifications with ``send_at``; ``ending`` records one that is cancelled
- ``lost``: the repeat of a ``send_at`` that Redis has lost
- ``files``: the schedules in the configuration, and the exported copy; ``definitions`` reads
  other files
- ``applications``: those that are stored over HTTP; ``names`` keeps them apart from the others
- ``audience``: schedules with many recipients, whose firings are batches; ``snapshots`` keeps
  their rows meanwhile
- ``storage/``: how schedules are stored in Redis
- ``beat/``: the process that fires them
- ``failed/``: the occurrences that could not be fired

The loggers' names omit the subfolders, because operators filter by them.

Touches Redis (redis-py, RedBeat), RabbitMQ through the client, the archive through ``batches``,
``config/schedules/``, recipient files and the state directory. Starts a process for each batch.
Uses Celery's beat, cronsim and pydantic.
"""
