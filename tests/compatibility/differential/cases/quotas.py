"""AlterClientQuotas and DescribeClientQuotas. No quota applies to the requests of the suite."""

from tests.compatibility.differential.script import Ask, Case

EXACT, DEFAULT, ANY = 0, 1, 2
RATE = "producer_byte_rate"
HIGH = 1e9


def entry(entity, *ops):
    """An entry from (type, name) pairs and (key, value) pairs. The value None removes the quota."""
    return {
        "entity": [{"entity_type": kind, "entity_name": name} for kind, name in entity],
        "ops": [{"key": key, "value": value or 0.0, "remove": value is None} for key, value in ops],
    }


def alter(*entries, validate_only=False):
    return Ask("AlterClientQuotas", {"entries": list(entries), "validate_only": validate_only})


def describe(*components, strict=False, **more):
    listed = [{"entity_type": kind, "match_type": how, "match": name} for kind, how, name in components]
    return Ask("DescribeClientQuotas", {"components": listed, "strict": strict}, **more)


def shown(user, value):
    """Waits until the broker has applied the only quota of a user."""
    return describe(("user", EXACT, user), strict=True, until={"entries.0.values.0.value": value})


USER = [("user", "u@")]
BOTH = ("AlterClientQuotas", "DescribeClientQuotas")

CASES = [
    Case(
        BOTH,
        "a quota is set, validated, changed and removed",
        alter(entry(USER, (RATE, 1000.0))),
        shown("u@", 1000.0),
        alter(entry(USER, (RATE, 5.0)), validate_only=True),
        shown("u@", 1000.0),
        alter(entry(USER, (RATE, None), ("request_percentage", 0.5), ("consumer_byte_rate", None), ("unknown", None))),
        shown("u@", 0.5),
    ),
    Case(
        BOTH,
        "filters",
        alter(
            entry([("client-id", "c@"), *USER], (RATE, 1.0)),
            entry([*USER, ("client-id", None)], (RATE, 2.0)),
            entry([("user", None), ("client-id", "c@")], (RATE, 3.0)),
            entry([("client-id", "c@")], (RATE, 4.0)),
            entry([("ip", "192.0.2.1")], ("connection_creation_rate", HIGH)),
            entry(USER, ("controller_mutation_rate", 2.5)),
        ),
        shown("u@", 2.5),
        *[
            describe(*components, strict=strict)
            for strict in (False, True)
            for components in (
                [("user", EXACT, "u@")],
                [("client-id", EXACT, "c@")],
                [("user", EXACT, "u@"), ("client-id", DEFAULT, None)],
                [("user", EXACT, "u@"), ("client-id", ANY, None)],
                [("user", DEFAULT, None), ("client-id", EXACT, "c@")],
                [("ip", ANY, None)],
                [("ip", DEFAULT, None)],
                [("user", EXACT, "nobody")],
                [],
            )
        ],
    ),
    Case(
        "DescribeClientQuotas",
        "invalid filters",
        *[
            describe(*components)
            for components in (
                [("", ANY, None)],
                [("group", ANY, None)],
                [("user", ANY, None), ("user", EXACT, "a")],
                [("user", EXACT, None)],
                [("user", DEFAULT, "a")],
                [("user", ANY, "a")],
                [("user", 3, None)],
                [("ip", ANY, None), ("user", ANY, None)],
            )
        ],
    ),
    Case(
        "AlterClientQuotas",
        "invalid entities",
        alter(),
        *[
            alter(entry(entity, (RATE, HIGH)))
            for entity in (
                [],
                [("group", "a")],
                [("user", "")],
                [("ip", "192.0.2.1"), *USER],
                [("ip", "not an address")],
                [("ip", "192.0.2.1")],
                [("user", "first@"), ("user", "second@")],
            )
        ],
    ),
    Case(
        "AlterClientQuotas",
        "invalid values",
        *[
            alter(entry(USER, op))
            for op in (
                ("unknown", 1.0),
                ("connection_creation_rate", 1.0),
                ("SCRAM-SHA-256", 1.0),
                (RATE, 0.0),
                (RATE, -1.0),
                (RATE, 1.5),
                (RATE, 1e19),
                (RATE, float("inf")),
                ("request_percentage", float("nan")),
                ("request_percentage", 0.0),
            )
        ],
        *[alter(entry([("ip", "192.0.2.2")], ("connection_creation_rate", value))) for value in (0.5, 3e9)],
    ),
    Case(
        BOTH,
        "an invalid value changes no other key of its entity",
        alter(entry(USER, ("consumer_byte_rate", 1.0), (RATE, -1.0)), entry([("user", "other@")], (RATE, 7.0))),
        shown("other@", 7.0),
        describe(("user", EXACT, "u@")),
    ),
    Case(
        "AlterClientQuotas",
        "a key twice, and an entity twice",
        alter(entry(USER, (RATE, 1.0), (RATE, 2.0))),
        alter(entry(USER, (RATE, 1.0)), entry(USER, (RATE, 2.0)), validate_only=True),
    ),
]
