"""Measures what a process uses, and judges whether that stays flat."""

import math
import re
from pathlib import Path
from statistics import median

# By how much the median may rise from the first third of the samples to the last, and by how much
# any sample may exceed the highest of the warm-up. Pools follow the load: a busy moment adds a
# connection to RabbitMQ, with its four descriptors, or some to the providers.
ALLOWED = {"MB": (4, 25), "descriptors": (12, 24), "threads": (2, 6)}


def usage(pid):
    status = dict(re.findall(r"(\w+):\s+(\d+)", Path(f"/proc/{pid}/status").read_text()))
    return {
        "MB": (int(status["RssAnon"]) + int(status["VmSwap"])) / 1024,
        "descriptors": len([*Path(f"/proc/{pid}/fd").iterdir()]),
        "threads": int(status["Threads"]),
    }


def judge(resource, warm_up, samples):
    """Returns whether the samples are flat, and a line that describes them."""
    third = len(samples) // 3
    first, last = median(samples[:third]), median(samples[-third:])
    rise, peak = ALLOWED[resource]
    is_flat = last - first <= rise and max(samples) - max(warm_up) <= peak
    peaks = f"at most {max(samples):.0f}, and {max(warm_up):.0f} in the warm-up"
    both = [*warm_up, *samples]
    step = math.ceil(len(both) / 15)
    course = " ".join(f"{median(both[at : at + step]):.0f}" for at in range(0, len(both), step))
    return is_flat, f"{resource} from {first:.1f} to {last:.1f}; {peaks}; medians {course}"
