"""The drill ``disaster``, which has a round on a new site for each store that can be lost.

``run`` conducts each ``round``. The ``application`` makes the requests of ``traffic``, ``runbook``
destroys and restores the stores, and ``tally`` judges what arrived. A ``careless`` round replaces
the runbook with ``mistakes``, and with the ``advice`` that Notify prints. ``sequences`` has the
requests for sequences, and the verdict on their steps.
"""
