"""``[links.page.LANGUAGE]`` in ``notify.toml``: a site's own texts for the preference page."""

from typing import Annotated

from pydantic import StringConstraints

from notify.config.types import Strict

_Text = Annotated[str, StringConstraints(strip_whitespace=True, min_length=1)] | None


class PageTexts(Strict):
    """The page's texts in one language. A text that is left out keeps its built-in wording."""

    heading: _Text = None
    """The title of the page."""
    introduction: _Text = None
    """The sentence above the categories."""
    unsubscribe: _Text = None
    """The button that switches off the link's category. {category} stands for its title."""
    unsubscribed: _Text = None
    """Shown instead of that button while the category is off. {category} stands for its title."""
    required: _Text = None
    """Shown for a category that cannot be switched off."""
    save: _Text = None
    """The button that saves the form."""
    saved: _Text = None
    """The confirmation after saving."""
    invalid: _Text = None
    """Shown for a link that is not valid."""
    unavailable: _Text = None
    """Shown when preferences cannot be read or saved."""
    email: _Text = None
    """The label of the channel email."""
    sms: _Text = None
    """The label of the channel sms."""
    push: _Text = None
    """The label of the channel push."""
    inbox: _Text = None
    """The label of the channel inbox."""
    webhook: _Text = None
    """The label of the channel webhook."""
