"""``notify beat``, the process that fires schedules.

- ``scheduler``: the main loop; ``leadership`` lets one beat work at a time
- ``dispatch``: fires a page of due entries; ``firing`` publishes and advances each of them
- ``batch_processes``: the child processes for schedules with many recipients
- ``housekeeping``: the passes over all schedules; ``retiming`` follows new time zone rules
- ``clock`` guards against a wrong clock, and ``rewinding`` repairs what one has done
- ``by_hand``: ``notify schedule fire``, which fires in place of the beat
"""
