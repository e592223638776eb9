"""Creates email attachments from files, and checks attachments against the configured limits.

An attachment either carries its content, or refers to a file in a folder that the configuration
declares. ``attach`` makes the second kind: the queued message has only the file's name, size and
hash, and a worker reads the file when it sends the email.
"""

import hashlib
from collections.abc import Sequence

from notify.config import Settings
from notify.config.folders import FileMissing, FileTooLarge, FolderUnreadable, read_below
from notify.core.fields.attachments import Attachment, check_path
from notify.core.fields.media_types import media_type
from notify.errors import InvalidNotification


def attach(settings: Settings, folder: str, file: str, *, inline: bool = False) -> Attachment:
    """Creates an attachment from a file. A worker sends it only if the file has not changed.

    ``folder`` is a name from ``[attachments]`` in ``channels/email.toml``, and ``file`` is a path
    inside that folder. With ``inline``, the HTML can refer to it as ``cid:`` followed by ``file``.
    Raises ``InvalidNotification``.
    """
    check_path(folder, file)
    declared = settings.attachments.folders
    if folder not in declared:
        raise InvalidNotification("attachments", "folder is not declared in channels/email.toml")
    try:
        content = read_below(declared[folder], file, settings.attachments.max_bytes)
    except FileTooLarge:
        raise _too_large(settings) from None
    except FileMissing as error:
        raise InvalidNotification("attachments", f"the file is {error}") from None
    except FolderUnreadable as error:
        raise InvalidNotification("attachments", f"the folder cannot be read: {error}") from None
    return Attachment(
        folder=folder,
        file=file,
        sha256=hashlib.sha256(content).hexdigest(),
        size=len(content),
        type=media_type(file, inline=inline),
        inline=inline,
    )


def check_attached(settings: Settings, attachments: Sequence[Attachment]) -> None:
    """Raises ``InvalidNotification`` if these settings do not allow the attachments."""
    limits = settings.attachments
    if any(each.content is None and each.folder not in limits.folders for each in attachments):
        raise InvalidNotification("attachments", "folder is not declared in channels/email.toml")
    content = sum(each.size for each in attachments if each.content is not None)
    if content > limits.max_content_bytes:
        raise InvalidNotification(
            "attachments",
            f"have {content} bytes of content, but the limit is {limits.max_content_bytes}"
            " (attachments.max_content_bytes)",
        )
    if sum(each.size for each in attachments) > limits.max_bytes:
        raise _too_large(settings)


def _too_large(settings: Settings) -> InvalidNotification:
    limit = settings.attachments.max_bytes
    return InvalidNotification("attachments", f"must have at most {limit} bytes together")
