"""What became of an email's copies (``cc`` and ``bcc``).

An email is sent once, to its recipient and all remaining copies together. Its state is that of the
recipient, and each copy has a state of its own.
"""

from dataclasses import dataclass, field


@dataclass(frozen=True, kw_only=True, slots=True)
class LeftOut:
    """A copy that did not get an email which was sent.

    ``reason`` is a ``Reason``, and ``code`` is the provider's. ``suppress`` means that the address
    does not exist.
    """

    address: str = field(repr=False)
    reason: str
    code: str = ""
    suppress: bool = False
