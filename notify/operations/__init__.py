"""The changes that operators and applications make to a site, for the commands, API and console.

- ``people``, ``tenants``, ``suppressions``: editing the directory, on the basis of ``editor``
- ``change_log``, ``restore``: the directory's history, and restoring the directory from it
- ``privacy``: finding, exporting and erasing one person's data
- ``cancelling``, ``batches``, ``sequences``: stopping, pausing and ending what has not left yet
- ``retry``, ``sending_again``: ending the wait for a retry, and sending kept content again
- ``api_keys``, ``ledger_move``, ``site_export``, ``runbooks``: administering a site
- ``install``, ``rotation_check``, ``clock``: the steps that a host's scripts and units run

Touches RabbitMQ, Redis and the archive through their packages.
"""
