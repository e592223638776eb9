"""Carries out workflows: turns a notification for a person into messages on email, SMS and so on.

A workflow is the part of a template that lists the channels to try, in steps. One workflow sent to
one person is called a run. Workers use this package for each run that they take from a queue.

``router`` evaluates a run: it reads the person and the run's progress, asks ``routing`` what to do,
and publishes what ``messages`` renders. ``rendering`` chooses among the template versions that the
module ``workflows`` keeps. ``digests`` combines several runs into one, and ``fan_out`` publishes a
run for each recipient of a broadcast. ``checks`` finds workflows that cannot work with the
installation's configuration.
"""
