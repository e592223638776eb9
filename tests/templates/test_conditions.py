"""What a workflow's conditions mean, and which of them a check refuses."""

import json

import pytest

from notify import InvalidNotification, Notification
from notify.batches.recipient_file import FileFormat, open_recipient_file
from notify.intake import SendRequest, build
from notify.templates import Templates, check_templates
from notify.templates.checks import condition_warnings
from notify.workflows.checks import longest_run
from tests.support.cli.running import offline
from tests.support.workflows.people_site import write_workflow

__all__ = ["offline"]

FILES = {
    "template.toml": """description = "Test"
        [variables]
        code = { type = "line", sample = "1" }
        total = { type = "number", sample = 19.99 }
        day = { type = "date", sample = 2027-01-01 }
        tags = { type = "list", of = "line", sample = ["a/b"] }""",
    "sms.txt": "{{ total }} {{ day }} {{ tags|join }}",
}
PROPERTIES = {"site": "a.com", "seats": 5, "zip": "42", "paid": False, "rate": 0.1}
EMAIL = 'steps = [{ send = ["email"] }]\n'


def step_if(condition):
    return f'steps = [{{ send = ["sms"], if = {json.dumps(condition)} }}]\n'


def templates_with(directory, workflow, files=FILES):
    write_workflow(directory, "w", workflow, files=files)
    return Templates(directory / "templates")


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("$site == 'a.com' and '.com' in $site and 'a/b' in tags", "true"),
        ("1 < $seats <= 5 and\n not $paid", "true"),
        ("total == 19.99 and $rate * 3 == 0.3 and 1.5 < 2", "true"),
        ("$seats in ['many', 5]", "true"),
        ("$paid == 'yes'", "false"),
        ("tags|selectattr('0', 'eq', 'x')", "false"),
        ("tenant or tenant.properties.plan == 'pro'", "false"),
        ("$no or $no == '' or $no == false or $no == 0", "false"),
        ("$no|lower == $other|lower or $no|trim in 'text' or $no|truncate(9) == ''", "false"),
        ("$no|first == 'a' or $no[0] == 'a' or $no|join == '' or $no|number == ''", "false"),
        ("$no|upper|default('a') == 'a' and $no|length == 0 and $site|upper == 'A.COM'", "true"),
        ("$seats ~ '' == '5' and $zip ~ '' == '42'", "true"),
        ("$paid == 'False'", "a boolean cannot be compared with its name as text"),
        ("'true' in [true]", "a boolean cannot be compared with its name as text"),
        ("$no == $other or $no in [$other] or $no is eq($other)", "false"),
        ("$no > 1 or $no <= 1 or $no in 'text' or 'a' in $no", "false"),
        ("$no != 'a' and $no not in ['a'] and $no is undefined and $no|default(3) == 3", "true"),
        ("$zip > 5 and 100 > $zip > '5' and $zip is gt(5) and $zip <= 42.0", "true"),
        ("$zip == '042' or $zip == '42.0' or $zip in ['+42']", "false"),
        ("$zip|to_number == 42 and $seats|to_number + $zip|to_number * 0.5 == 26", "true"),
        ("$no|to_number == 0 or $no|to_number < 1", "false"),
        ("$zip|to_text >= '4' and $zip|to_text < '5' and not $zip < '5'", "true"),
        ("'9%'|to_text > '10%' and $seats|to_text == '5' and $zip|to_text|to_number == 42", "true"),
        ("$no|to_text < '5' or $no|to_text == ''", "false"),
        ("$zip|to_text > 5", "text cannot be compared with a number"),
        ("$site > 5", "text cannot be compared with a number,"),
        ("$site|to_number", "to_number: the value is not a number"),
        ("day|date('%Y-%m-%d') >= '2027' and '09:30' < '10:00' and '9' < 'a'", "true"),
        *((f"'{e}' < '999'", "a number with separators") for e in ("1,000", "1000,90", "€ 5")),
        # The alphabetical result stands only where the numbers confirm it.
        ("'10%' < '20%' and '5%' < '999' and '85%' >= '80' and '80%' >= '80%'", "true"),
        ("'99,90' < '999' and '1,000' < '2,000' and '1.234,50 €' > '1.200,00 €'", "true"),
        ("'€5' < '€7.50' and '-5%' < '3%' and '1 GB' < '16 GB' and 'P1' < 'P10'", "true"),
        ("'2027' ~ '03' >= '202701' and '.5%' < '.75%'", "true"),
        ("'Rs.100' < 'Rs.2000' and 'Fr. 1' < 'Fr. 10'", "true"),
        ("'20%' < '10%' or '80%' > '80%' or '2,000' <= '1,000' or '16 GB' < '1 GB'", "false"),
        *(
            (e, "a number with")
            for e in (
                *("'100%' >= '80%'", "'9%' < '10%'", "'80%' > '80'", "'5,000' > '400'"),
                *("'-5%' < '-3%'", "'€-5' < '€-3'", "'9,50' > '9,5'", "'.5' < '0,25'"),
                *("'5' + '5' > '20'", "'USD -3' < 'USD -50'", "'A-9' < 'A-10'", "'Rs.9' < 'Rs.10'"),
                "'\u20133 C' < '\u201350 C'",
            )
        ),
        *((e, "a boolean cannot be") for e in ("'1' == true", "'Yes' != true", "$paid == 'no'")),
        ("'1' == false", "false"),
        *((e, "text cannot be compared") for e in ("$zip + $zip > 99", "$zip + '1.5' + $zip > 1")),
        *(
            (e, "a number with")
            for e in ("$zip + $zip > '99'", "'9 GB' > '10 GB'", "'-€5' > '-€1'")
        ),
        ("$zip + $zip == '4242' and 'P1' < 'P2' and 'A10' < 'B2'", "true"),
        ("$zip == 42", "text cannot be compared with a number"),
        ("$zip not in [42]", "text cannot be compared with a number"),
        ("$seats is ne('5')", "a number cannot be compared with text"),
        ("day == '2027-01-01'", "a date cannot be compared with text"),
        ("$zip + 1", "an operator or a filter cannot use these values"),
        ("$no + 1", "a value is missing"),
        ("tags[3] == 'a'", "the list has no item at this index"),
    ],
)
def test_a_condition_is_true_or_false_or_an_error(tmp_path, condition, expected):
    template = templates_with(tmp_path, step_if(condition.replace("$", "person.properties.")))
    (found,) = template.get("w").preview_conditions(person={"properties": PROPERTIES}, tenant={})
    assert found.text.startswith(expected)


@pytest.mark.parametrize(
    ("workflow", "problem"),
    [
        (step_if("plan == 'pro'"), "steps.1.if: variable 'plan' is not declared"),
        (step_if("person.plan"), "person.plan is unknown; person has name, properties"),
        (step_if("tenant.properties.Plan"), "tenant.properties.Plan is not a possible property"),
        (step_if("person.properties.a.b"), "is not a possible property"),
        (step_if("person.properties['a']"), "write a property as person.properties.NAME"),
        *(
            (step_if(each), "is not a value")
            for each in ("tenant != 'a'", "'a' in person.properties", "tenant is defined")
        ),
        *((step_if(f"person.name {e} none"), "no value is none") for e in ("!=", "is not")),
        (step_if("code.lower()"), "cannot call a function"),
        (step_if("code|safe"), "unknown filter"),
        (step_if("code = 'a'"), "steps.1.if: the expression should end before '='"),
        (step_if("code == 1"), "steps.1.if: with the samples, text cannot be compared"),
        (step_if("code or " * 70 + "code"), "at most 500 characters"),
        *((step_if(e), "must be an expression") for e in (" ", True, "{{ code }}", "1 %}{% else")),
        (step_if("code") + 'digest = { wait = "1m" }', "cannot test the variable 'code'"),
        (step_if("count > 1") + 'digest = { wait = "1m" }', "'count' is not declared"),
        (EMAIL + "quiet =\u00a0[]", "remove the invisible character U+00A0"),
        (step_if("+".join("1" * 246)), "has too many operators"),
        (EMAIL + "digest = []", "digest: is an empty list"),
        (EMAIL + 'digest = [{ wait = "1m" }, { wait = "2m" }]', "digest.2: is never used"),
        (EMAIL + 'digest = [{ if = "code" }]', "digest.1: needs exactly one of wait and cron"),
        (EMAIL + 'digest = [{ wait = "1m", by = "x" }]', "digest.1.by: must name a variable"),
        (EMAIL + 'digest = { wait = "1m", if = "x" }', "digest.if: variable 'x'"),
    ],
)
def test_a_check_names_the_key_and_the_problem(tmp_path, workflow, problem):
    templates_with(tmp_path, workflow)
    (found,) = check_templates(tmp_path / "templates")
    assert problem in found.partition("workflow.toml: ")[2]


MISTAKES = {
    "write a number as 1000": (
        *("total > 1,000", "total >= 99,90", "total > 1,", "$a, $b", "$b and (total > 1,000)"),
        *("$a in 'pro', 'team'", "$a == 'pro', 'team'", "not (total < 1,5)"),
    ),
    "compare it too": (
        *("$a == 'pro' or 'team'", "$a != 'pro' and 'team'", "$a == ('pro' or 'team')"),
        *("'pro' or 'team' in tags", "total == 1 or 2", "total == 1 or -1.5", "not 'muted'"),
        *("$b and ($a == 'x' or '')", "($a if 'x' else $b)"),
    ),
    "remove the inner quotation marks": ("\"$a == 'pro'\"", "'false'", "('total > 1')"),
    "write a comparison": ("1", "0", "[]"),
    "a list is always true": ("[total > 1]", "$a == 'x' or ['y']", "{'plan': $a}"),
    "~ joins": ("$a ~ 'pro'",),
    "names without quotes": ("'$a' == 'pro'", "$b and 'plan' in ['a']", "'total' is defined"),
    "with itself": ("$a == $a", "total > total"),
    "any part of it": ("$a in ('professional')", "$a not in 'pro, team'"),
    "is one choice": (
        *("$a in ['pro, team']", "$a not in ('Pro,Team',)", "$a in ['free', 'pro, team']"),
        "$a in ['DE, AT', 'CH']",
    ),
    "a number in quotes": (
        *("$a > '9' and $a < '10'", "'8' <= $a < '9'", "$a ~ $b >= '202701'", "$a is gt('1.9')"),
        "tags|selectattr('0', 'ge', '8')",
    ),
    "two texts in a row": ("$a in ['free' 'pro']",),
    "never a list": ("$a == ['pro', 'team']", "$a != ('pro', 'team')"),
    "comparison is always false": ("10 < total < 5", "$a in []", "$a|lower == 'Pro'"),
    "comparison is always true": ("tags|length >= 0", "$a|upper != 'de'"),
    'join them by "and"': (
        "$a != 'x' or $b or $a != 'y'",
        "total > 5 or total < 9",
        "$a or not $a",
    ),
    'join them by "or"': (
        "$a > '10' and $a < '9'",
        *("$a == 'x' and $a == 'y'", "total < 5 and 10 < total", "$a in ['x'] and $a in ['y']"),
    ),
    "remove it, or the rest": ("$a == 'yes' or true", "$a and false"),
}
CORRECT = (
    *("total == 0.1", "total in [0.1, 0.2]", "$a > 9 and $a < 10", "$a == '9'"),
    *("$a|to_text >= '80' and $a|to_text < '9'", "$a < '9'|to_text", "$a|to_number > '5'"),
    *("$a in ['Washington, DC', 'Paris']", "$a in ['1,000']", "$a >= '2027-03-01'"),
    *("true", "false", "False", "not true", "$a and true", "tenant", "total > 1000"),
    *("$a in ('pro', 'team')", "$a in ('pro',)", "($a or 'free') == 'pro'", "$a == ($b or 'x')"),
    *("'a' in tags and 'b' in tags", "'a' in $a or 'b' not in $a", "tags == ['a']", "$a ~ $b"),
    *("$a != 'x' and $a != 'y'", "$a == 'x' or $a == 'y'", "$a == 'x' and $b == 'y'"),
    *("total > 5 and total < 5.1", "total < 5 or total > 5", "5 <= total <= 5", "total < -1"),
    *("tags|length > 0", "tags|length == 0", "$a|lower == 'pro'", "$a|default('1,000')"),
    *("$a > 'a' and $a < 'b'", "(1 if $a else 0)", "$a == true or $a == false", "$a in ['x', 5]"),
    *("{'a': true, 'b': false}[$a|default('a')]", "total > 2 * 500", "$a == ''", "$a != 0"),
)


WARNINGS = ("any part of it", "is one choice", "a number in quotes", "two texts in a row")


def findings_of(directory, workflow):
    """The errors and the warnings of a workflow, which must load despite them."""
    template = templates_with(directory, workflow.replace("$", "person.properties.")).get("w")
    return [*template.conditions.errors()], [*condition_warnings(directory / "templates")]


@pytest.mark.heavy
@pytest.mark.parametrize(("remedy", "condition"), [(k, e) for k in MISTAKES for e in MISTAKES[k]])
def test_a_mistaken_form_loads_and_is_an_error_if_its_result_is_fixed(tmp_path, remedy, condition):
    errors, warnings = findings_of(tmp_path, step_if(condition))
    found = warnings if remedy in WARNINGS else errors
    assert remedy in found[0].partition("steps.1.if: ")[2]


@pytest.mark.heavy
@pytest.mark.parametrize("condition", CORRECT)
def test_a_correct_form_gets_no_warning(tmp_path, condition):
    assert findings_of(tmp_path, step_if(condition)) == ([], [])


def test_config_check_and_the_doctor_refuse_also_a_digests_condition(offline, tmp_path):
    (found,), _ = findings_of(tmp_path, EMAIL + 'digest = [{ wait = "1m", if = "total > 1,000" }]')
    assert "digest.1.if: a comma" in found
    checked = offline("config", "check")
    assert checked.code != 0 and found in checked.err
    assert found in offline("doctor").out


def test_config_check_only_warns_of_a_form_that_may_be_meant(offline, tmp_path):
    _, (found,) = findings_of(tmp_path, step_if("$a in 'professional'"))
    checked = offline("config", "check")
    assert (checked.code, f"warning: {found}" in checked.out) == (0, True)


def test_a_file_that_orders_a_quoted_number_gets_one_warning(tmp_path):
    text = "{% set zip = code|to_text %}{{ 1 if zip < '9' }}"
    text += "{{ 1 if code|to_text < '9' }}\n{% if code >= '8' and code < '9' %}South{% endif %}"
    write_workflow(tmp_path, "w", EMAIL, files={"sms.txt": text})
    (found,) = condition_warnings(tmp_path / "templates")
    assert "w/sms.txt:2: a number in quotes" in found


def rendered(directory, text, condition="true", **properties):
    files = {"sms.txt": "{{ code[:0] }}" + text.replace("$", "person.properties.")}
    workflow = step_if(condition.replace("$", "person.properties."))
    template, person = (
        templates_with(directory, workflow, files).get("w"),
        {"properties": properties},
    )
    assert template.preview_conditions(person=person)[0].text == "true"
    return template.preview("sms", person=person).body


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("less", "more"),
    [
        *(("9", "10"), ("20", "100"), (0, "10"), ("9", 10), ("99.5", "100"), ("-10", "-9")),
        *(("\u22125", 0.0), ("9", "010"), ("4", "+5"), ("0.4", ".5"), ("999", "1.5E+03")),
        *(("\uff19", "10"), ("9" * 30, "1" + "0" * 30), (19.98, "19.99"), ("Infinity", "NaN")),
        *(("2027-09-30", "2027-10-01"), ("1_000", "9")),
    ],
)
def test_conditions_and_files_order_numbers_in_text_alike(tmp_path, less, more):
    test = "$a < $b and $a <= $b and $b > $a and not $a >= $b and $b is gt($a)"
    test += " and [$b, $a]|sort|first == $a and [$a, $b]|sort(true)|first == $b"
    assert rendered(tmp_path, f"{{{{ 'yes' if {test} else 'no' }}}}", test, a=less, b=more) == "yes"


@pytest.mark.parametrize(
    ("less", "more"), [("80331", "9"), ("20270115", "202702"), ("1.10", "1.2"), ("10 GB", "9 GB")]
)
def test_to_text_on_either_side_orders_alphabetically(tmp_path, less, more):
    test = "$a|to_text < $b and $a < $b|to_text and $b|to_text >= $a and $b is gt($a|to_text)"
    test += f" and $a < '{more}'|to_text and [$b, $a]|map('to_text')|sort|first == $a"
    assert rendered(tmp_path, f"{{{{ 'yes' if {test} else 'no' }}}}", test, a=less, b=more) == "yes"


@pytest.mark.parametrize(
    ("value", "expression", "expected"),
    [
        ("019.90", "$a|to_number", "19.90"),
        ("9", "$a + $a", "99"),
        ("1E+03", "$a|to_number + 1", "1001"),
        ("1,234.5", "$a|to_number('.')|number(2)", "1234.50"),
        ("-1.234,5", "$a|to_number(',')", "-1234.5"),
        ("0.500", "$a|to_number('.')", "0.500"),
        ("-0,500", "$a|to_number(',')", "-0.500"),
        ("10.500", "$a|to_number(',')", "10500"),
        ("1\u00a0000", "$a|to_number(',')", "1000"),
        ("€12,34,567", "$a|trim('€')|to_number('.')", "1234567"),
        (0, "$a|to_number(',') + $b|to_number|default(2)", "2"),
        ("19.99", "'same' if 19.99 <= $a <= 19.99 and $a != '19.990'", "same"),
        ("x", "['9', $a, '10']|sort|join(' ')", "10 9 x"),
    ],
)
def test_numbers_in_a_file(tmp_path, value, expression, expected):
    assert rendered(tmp_path, f"{{{{ {expression} }}}}", a=value) == expected


@pytest.mark.parametrize(
    ("value", "point"),
    [
        *((e, "") for e in ("1,000", "NaN", "1e999", True)),
        ("9,90", "'.'"),
        ("9.9", "','"),
        (1, 2),
        ("0,500", "'.'"),
        *((e, "','") for e in ("0.500", "-0.500", "00.500", "1,23.456")),
    ],
)
def test_to_number_guesses_nothing(tmp_path, value, point):
    with pytest.raises(InvalidNotification, match="to_number: "):
        rendered(tmp_path, f"{{{{ $a|to_number({point}) }}}}", a=value)


def test_a_variable_may_be_used_only_by_a_condition(tmp_path):
    templates_with(tmp_path, step_if("total and day and tags"), FILES | {"sms.txt": "Hello"})
    assert check_templates(tmp_path / "templates") == []


def test_the_longest_digest_limits_a_run(tmp_path):
    rules = 'digest = [{ wait = "1m", if = "code" }, { wait = "1h" }]'
    assert longest_run(templates_with(tmp_path, EMAIL + rules).get("w").workflow) == 3600


def test_a_repeat_is_a_duplicate_after_a_condition_was_added_but_not_with_other_channels(tmp_path):
    def run(workflow, channels):
        fields = {"template": "w", "variables": {"code": "7"}, "channels": channels}
        request = SendRequest(channel="person", recipient="u1", **fields)
        return build(request, templates_with(tmp_path, workflow, {}))

    hashes = set()
    for channels, same in ((None, None), (["sms", "email"], "Email; sms,sms"), ("sms", {"sms"})):
        first, repeat = run(EMAIL, channels), run(step_if("code"), same)
        assert ("conditional" in first.to_dict(), repeat.to_dict()["conditional"]) == (False, True)
        assert first.content_hash == repeat.content_hash
        assert first.request_hash == repeat.request_hash
        hashes |= {first.content_hash, first.request_hash}
    assert len(hashes) == 6


@pytest.mark.parametrize("channels", [[], "", ["fax"], ["person"], [["sms"]], {"sms": False}, 1])
def test_channels_must_name_channels(channels):
    with pytest.raises(InvalidNotification, match=r"^channels: must list one or more of email"):
        Notification(channel="person", recipient="u1", template="w", channels=channels)


@pytest.mark.parametrize(
    "content", [b"recipient,Channels\nu1,sms\n", b'{"recipient": "u1", "Channels": "sms"}\n']
)
def test_a_files_column_channels_is_read_unless_it_is_skipped(tmp_path, content):
    templates = templates_with(tmp_path, EMAIL, {})
    defaults = {"channel": "person", "template": "w", "var.code": "7", "channels": "email"}
    path = tmp_path / "people"
    path.write_bytes(content)

    def read(**options):
        file_format = FileFormat(path="people", defaults=defaults, **options)
        with (
            path.open("rb") as source,
            open_recipient_file(file_format, source, None, templates) as file,
        ):
            (row,) = file.rows("b")
            if row.problem:
                raise file.error(row)
        return row.notification.data["code"], *row.notification.channels

    assert read() == read(ignore_extra_columns=True) == ("7", "sms")
    assert read(skip_column=["channels"]) == ("7", "email")
    assert read(column=["var.code=channels"]) == ("sms", "email")
    assert read(column=["channels=channels"], ignore_extra_columns=True) == ("7", "sms")
