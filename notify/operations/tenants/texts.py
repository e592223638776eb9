"""``TenantTexts``: tenants' own wording of the texts that templates offer."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any, NamedTuple

from notify.config.languages import requested_language
from notify.core.channels import CHANNEL_SPECS
from notify.core.directory.tenant import Tenant, read_tenant_id, unknown_tenant_text
from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.errors import InvalidNotification, NotFound
from notify.intake.building import prepare
from notify.operations.editor import DirectoryEditor
from notify.templates import RenderedContent, Template
from notify.templates.samples import SAMPLE_TENANT, SAMPLE_URL
from notify.templates.wording import TEXTS, check_wording


class SavedTexts(NamedTuple):
    """The stored texts, and each channel's content with them and the template's samples."""

    language: str
    texts: Mapping[str, str]
    previews: Mapping[str, RenderedContent]


class TenantTexts(DirectoryEditor):
    """Its arguments and errors are those of ``Tenants``."""

    def set(
        self, tenant: str, template: Template, language: str, texts: Mapping[str, Any]
    ) -> SavedTexts:
        """Replaces a tenant's texts for one template and language. The others get their defaults.

        Raises ``InvalidNotification`` if the samples could not be sent with them.
        """
        if not template.named_texts:
            raise InvalidNotification("template", f"{template.name} has no [{TEXTS}]")
        language = _rendered_language(template, language)
        if not texts:
            raise InvalidNotification(TEXTS, "must not be empty; delete them to use the defaults")
        texts = {k: v.replace("\r\n", "\n") if isinstance(v, str) else v for k, v in texts.items()}
        check_wording(template.named_texts, texts)
        stored = self._tenant(tenant)
        worded = replace(stored, wording={language: texts})
        previews = {e: self._preview(template, e, language, worded) for e in template.channels}
        if not self._dry_run:
            self._stores.wording.put(stored.id, template.name, language, texts, by=self._by)
        return SavedTexts(language, texts, previews)

    def get(self, tenant: str, template: str, language: str) -> Mapping[str, str]:
        """Returns what is stored under exactly this language. Raises ``NotFound``."""
        if texts := self.with_wording(tenant, template).wording.get(_read_language(language)):
            return texts
        raise NotFound(f"the tenant {tenant} has no texts for this template and language")

    def delete(self, tenant: str, template: str, language: str) -> None:
        """Deletes them, if there are any. The template need not exist any more."""
        id, language = read_tenant_id(tenant, "id"), _read_language(language)
        if not self._dry_run:
            with suppress(NotFound):
                self._stores.wording.put(id, template, language, {}, by=self._by)

    def with_wording(self, tenant: str, template: str) -> Tenant:
        """Returns a stored tenant as a run of this template sees it. Raises ``NotFound``."""
        stored = self._tenant(tenant)
        if self._dry_run:
            return stored
        return replace(stored, wording=self._stores.wording.get(stored.id, template))

    def _tenant(self, id: str) -> Tenant:
        id = read_tenant_id(id, "id")
        tenant = replace(SAMPLE_TENANT, id=id) if self._dry_run else self._stores.tenants.get(id)
        if not tenant.stored:
            raise NotFound(unknown_tenant_text(id))
        return tenant

    def _preview(
        self, template: Template, channel: str, language: str, tenant: Tenant
    ) -> RenderedContent:
        """Renders the samples, and checks the message as the router would."""
        try:
            content = template.preview(
                channel, language=language, tenant=tenant, preferences_url=SAMPLE_URL
            )
            recipient = CHANNEL_SPECS[channel].recipient.example
            message = Notification(channel=channel, recipient=recipient, **content.fields)
            # A device's address names a provider, which the example's does not.
            if channel in self._settings.channels and channel != "push":
                prepare(message, self._settings, site_now())
        except InvalidNotification as error:
            raise InvalidNotification(TEXTS, f"cannot be sent by {channel}: {error}") from None
        return content


def _read_language(language: str) -> str:
    if read := requested_language(language):
        return read
    raise InvalidNotification("language", "is required")


def _rendered_language(template: Template, language: str) -> str:
    """Refuses a language whose readers get the template in another one."""
    language = _read_language(language)
    if not template.is_written_in(language):
        known = ", ".join(template.all_languages)
        raise InvalidNotification("language", f"{template.name} is written only in {known}")
    return language
