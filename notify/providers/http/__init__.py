"""What all providers over HTTP share.

``placeholders`` fills a request with its ``content``, ``tokens`` authorizes it, ``client`` sends it
to an address that ``addresses`` allows, and ``answers`` maps the response to an outcome.
``old_answers`` applies the rules in a configuration of release 0.1 before that.
"""
