"""The ids that applications give to people. All of ``IDS`` are different people."""

IDS = (
    *("u1", "U1", "007", "auth0|5f7c", "ada+x@example.com", "a" * 128, "\U0001f600" * 128),
    *("_abc", "-Nx3aB", "--json", "-h", "-", "o'brien@example.com", "'t Hooft", '"u1"'),
    *("a_example.com#EXT#@example.org", "u1#x", "u1?x", "u1?reveal=true", "+4917012", "a+b", "a b"),
    *("100%", "%41", "A", "u1%2Finbox", "u1/inbox", "u1/devices", "u1/", "/u1", "org//7", "../u1"),
    *("...", "%2E%2E", "CORP\\ada", "https://id.example.com/7", "person:u1", "a ::: b", "{u1}"),
    *(
        "j\u00fcrgen",
        "ju\u0308rgen",
        "\u5c71\u7530",
        "\uff551",
        "\u0645\u06cc\u200c\u0631",
        "\ufffd",
    ),
    *("\u2764\ufe0f", "a\u00a0b", "=1+1", "'=1+1", "@a;=b,+c|-d", "<b>", "NULL", "42.0", "#N/A"),
    *("1.23457E+11", "#####", "id"),
)
PADDED = (" u1", "u1 ", "u1\u00a0", "u1\n")
"""No ids, but as recipients they stand for u1."""
NOT_IDS = (
    *("", ".", "..", "a" * 129, "a\tb", "a\0b", "a\x7fb"),
    *("a\x85b", "a\u2028b", "a\u202eb", "a\ud800", True, 4.2, None),
)
