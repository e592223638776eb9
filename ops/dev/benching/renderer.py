"""A process that renders the newsletter with the ``notify`` of its working directory."""

import json
import sys
import time
from pathlib import Path

from benching.comparing import digest
from benching.newsletter import NAME
from benching.saying import put
from notify.templates import Templates


def main(templates: Path, count: int) -> None:
    """Prints the CPU seconds for one rendering, and a hash of the result."""
    template = Templates(templates).get(NAME)
    first = template.render("email", {"name": "Ada"})
    begun = time.process_time()
    for _ in range(count):
        template.render("email", {"name": "Ada"})
    seconds = (time.process_time() - begun) / count
    put(json.dumps([seconds, digest([first.html or "", first.body or ""])]))


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))
