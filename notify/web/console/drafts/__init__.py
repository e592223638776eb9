"""The editor on a template's page. A draft lives only in the browser, which sends it each time.

``editor`` says what the page offers, and ``routes`` answers its script. ``draft`` checks a draft
against the ``files``. ``processes`` starts the program ``confined``, which runs ``rendering`` and
``patches`` outside the API's process.
"""
