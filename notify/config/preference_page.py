"""``[links.page.LANGUAGE]`` in ``notify.toml``: a site's own texts for its links' pages."""

from typing import TYPE_CHECKING, Annotated

from pydantic import Field, StringConstraints, create_model

from notify.config.types import Strict
from notify.core.channels import PREFERENCE_CHANNELS

_Text = Annotated[str, StringConstraints(strip_whitespace=True, min_length=1)] | None


class _Wording(Strict):
    heading: _Text = None
    """The title of the page."""
    introduction: _Text = None
    """The sentence above the categories."""
    unsubscribe: _Text = None
    """The button that switches off the link's category. {category} stands for its title."""
    unsubscribe_all: _Text = None
    """On a tenant's page, the button that does so for all tenants. It can use {category} too."""
    off_for_all: _Text = None
    """On a tenant's page, shown for a category that the person has switched off for all tenants."""
    for_all: _Text = None
    """On a tenant's page, the link to the preferences that apply to all tenants."""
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
    acknowledge_heading: _Text = None
    """The title of the page that acknowledges a sequence."""
    acknowledge_introduction: _Text = None
    """On that page, the sentence above the button."""
    acknowledge: _Text = None
    """The button that acknowledges the sequence."""
    acknowledged: _Text = None
    """The confirmation after that button was pressed."""
    acknowledged_before: _Text = None
    """Shown instead of that button if the sequence is acknowledged already."""
    acknowledge_cancelled: _Text = None
    """Shown instead of that button if the sequence was cancelled."""
    acknowledge_unavailable: _Text = None
    """Shown when the sequence cannot be read or acknowledged."""


# Type checkers cannot evaluate a computed base class.
if TYPE_CHECKING:
    _WithLabels = _Wording
else:
    _WithLabels = create_model(
        "_WithLabels",
        __base__=_Wording,
        **{
            name: (_Text, Field(None, description=f"The label of the channel {name}."))
            for name in PREFERENCE_CHANNELS
        },
    )


class PageTexts(_WithLabels):
    """The page's texts in one language. A text that is left out keeps its built-in wording.

    A channel's label has the channel's name as its key.
    """
