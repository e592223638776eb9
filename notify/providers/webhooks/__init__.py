"""Webhooks: the signatures of ``standard_webhooks``, and tenants' ``endpoints``."""
