"""Helpers for text and JSON that come from outside Notify, and may be messy or hostile.

JSON: ``exact_json``, ``untrusted_json`` and ``json_internals``. Text: ``lines``,
``normal_forms``, ``truth_words`` and ``key_masking``.
"""
