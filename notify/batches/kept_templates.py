"""Keeps the template of a batch in Redis, so that it can resume after that template has changed.

A batch itself needs no Redis. Without it, the batch resumes only with an unchanged template.
"""

import logging
from contextlib import suppress

from notify.errors import ConfigError, InvalidNotification, LedgerUnavailable
from notify.runtime.telemetry.logs import event
from notify.stores.template_versions import TemplateVersions
from notify.templates import Template, Templates
from notify.templates.packing import unpack

log = logging.getLogger(__name__)


def keep_template(versions: TemplateVersions, template: Template, file_hash: str = "") -> None:
    """Stores the template's files and, with ``file_hash``, that this file was sent with them."""
    try:
        versions.keep(template.version, template.packed)
        if file_hash:
            versions.record_file(file_hash, template.version)
    except LedgerUnavailable as error:
        fields = event(template=template.name, problem=str(error))
        log.warning("the batch can resume only while its template is unchanged", extra=fields)


def use_version(versions: TemplateVersions, templates: Templates, name: str, version: str) -> None:
    """Makes ``templates`` return that version, if it is the current one or was kept.

    Raises ``LedgerUnavailable``.
    """
    with suppress(ConfigError, InvalidNotification):
        if templates.get(name).version == version:
            return
    if texts := unpack(versions.get(version) or "", version):
        templates.replace(name, texts)
