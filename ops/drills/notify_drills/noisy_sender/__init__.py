"""The drill ``noisy-sender``: one application's trouble must not hold up another's messages.

``scenario`` says what both applications send and how the providers respond, ``run`` conducts that,
and ``tally`` judges what arrived.
"""
