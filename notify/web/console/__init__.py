"""The console for support and operators: pages from the server, with forms.

``app`` lists the screens. Each is a module with a router, and has its pages in ``templates``.
``access`` says who asks and what they may do; ``pages`` has what a handler answers with.
``submissions`` makes every form safe to repeat. ``drafts`` is the editor for templates.
"""
