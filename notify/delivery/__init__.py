"""The pipeline, which takes each notification from a queue to a provider (such as an SMS gateway).

For each message, a worker reserves a provider, claims (locks) the notification's id in Redis, sends
it, decides whether to retry, and records the outcome. Read ``pipeline`` (send, decide, record)
first, and then ``claiming`` (reserve, claim). ``providers`` chooses the provider. The package
``worker`` runs the pipelines.

This package reaches RabbitMQ through ``stores.broker``, Redis through ``stores.ledger``,
``stores.directory`` and ``stores.limits``, and the gateways through ``notify.providers``.
"""
