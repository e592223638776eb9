"""Text and JSON from outside.

JSON: ``exact_json``, ``untrusted_json`` and ``json_internals``. Text: ``lines``,
``normal_forms``, ``truth_words`` and ``key_masking``.
"""
