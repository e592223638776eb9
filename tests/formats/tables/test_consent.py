"""Which headings look like consent."""

import pytest

from notify.formats.tables import is_consent_heading, is_opt_out_heading

OPT_INS = (
    *("Accepts Email Marketing", "Accepts SMS Marketing", "accepts_marketing", "acceptsMarketing"),
    *("email_marketing_consent", "Email Marketing Consent", "Marketing contact status", "Opt-in"),
    *("smsOptIn", "Subscribed", "is_subscribed", "Newsletter", "Email subscription status"),
    *("Marketing Permissions", "Email permission status", "Werbeeinwilligung", "Consentement"),
    *("Marketing emails", "marketing_enabled", "GDPR", "Newsletter abonniert"),
)
OPT_OUTS = (
    *("Unsubscribed from all email", "HasOptedOutOfEmail", "Email Opt Out", "DoNotCall", "DNC"),
    *("Do not contact", "unsubscribed_at", "UNSUB_TIME", "Désabonné", "Opted out of text"),
    "No email",
)
ORDINARY = (
    *("First Name", "Status", "Order status", "Email verified", "Subscription plan", "Options"),
    *("Subscriber ID", "Marketing budget", "Marketing source", "Newsletter title", "Tax Exempt"),
    *("OPTIN_TIME", "OPTIN_IP", "Consent date", "subscribed_at", "unsubscribe_url", "Adoption"),
    *("Accepts cards", "Contact owner", "Last contact", "Permissions", "Optional", "Notes", "姓名"),
    *("Marketing email", "Order no", "GDPR request date"),
)


@pytest.mark.parametrize("heading", [*OPT_INS, *OPT_OUTS, *ORDINARY])
def test_a_heading_is_taken_for_what_it_is(heading):
    assert is_consent_heading(heading) == (heading not in ORDINARY)
    assert is_opt_out_heading(heading) == (heading in OPT_OUTS)
