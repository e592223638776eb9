"""Takes backups for ``ops/backup``. ``taking`` orders the steps, and each store has a module."""
