"""``python -m notify.sandbox``: the former way to start the sandbox."""

import sys

from notify.testing.sandbox.__main__ import main

if __name__ == "__main__":
    sys.exit(main())
