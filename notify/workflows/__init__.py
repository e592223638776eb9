"""Runs: how a workflow that is sent to a person becomes messages on the other channels.

``router`` evaluates a run: it reads the person and the run's progress, asks ``routing`` what to do,
and publishes what ``messages`` renders. ``rendering`` chooses among the versions that ``workflows``
keeps. ``digests`` collects several runs into one.
``checks`` finds workflows that cannot work on a site.
"""
