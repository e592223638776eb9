"""The ledger on a Redis Cluster."""
