"""People, their consent and their data.

- ``directory``, ``person_facts``, ``people_files``: the stored people, as JSON and as files
- ``inbox``: listing and marking a person's inbox items
- ``consent``, ``suppression_files``: the history of consent, and suppressions as files
- ``privacy``, ``privacy_people``: finding, exporting and erasing the data of one ``subject``
"""
