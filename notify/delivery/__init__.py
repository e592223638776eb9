"""The pipeline, which takes each notification from a queue to a provider.

Read ``pipeline`` (send, decide, record) first, and then ``claiming`` (reserve, claim).
``providers`` chooses the provider. The package ``worker`` runs the pipelines.

Touches RabbitMQ through ``broker``, Redis through ``ledger``, ``directory`` and ``limits``, and
gateways through ``providers``.
"""
