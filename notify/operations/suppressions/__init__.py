"""Changes many suppressions at once: ``files`` and ``importing`` add them, ``removal`` lifts."""
