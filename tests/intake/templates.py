"""Writes and edits templates in a deployment."""

_SAMPLES = {"line": '"Ada"', "integer": "1"}


def write_template(site, folder, text, /, **variables):
    """The template has this text for SMS and email, and variables of these types."""
    path = site.directory / "config/templates" / folder
    path.mkdir(parents=True, exist_ok=True)
    declared = "".join(
        f'[variables.{name}]\ntype = "{kind}"\nsample = {_SAMPLES[kind]}\n'
        for name, kind in variables.items()
    )
    (path / "template.toml").write_text(f'description = "For a test."\n{declared}')
    for file in ("sms.txt", "subject.txt", "text.txt"):
        (path / file).write_text(text)
