"""The process ``notify api``: the HTTP API, the providers' receipts, SMTP and the console.

``server`` runs two applications, each on a socket of its own: ``api`` for programs and ``console``
for people. Their handlers work with ``services``, and call the same code as the commands do.
``sockets`` opens the sockets, and ``monitoring`` counts and logs the requests.
``smtp`` is the listener for submission. ``finished`` passes its email and the API's to ``intake``.

Touches RabbitMQ, Redis and the archive through ``stores``. Uses FastAPI, uvicorn and aiosmtpd.
"""
