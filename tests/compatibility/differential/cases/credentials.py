"""The APIs for SCRAM credentials and delegation tokens. The suite `security` checks tokens on listeners with SASL."""

from tests.compatibility.differential.script import Ask, Case

SHA_256, SHA_512 = 1, 2


def upsertion(name="u@", mechanism=SHA_256, iterations=4096, salted_password=b"p" * 32):
    return {
        "name": name,
        "mechanism": mechanism,
        "iterations": iterations,
        "salt": b"salt",
        "salted_password": salted_password,
    }


def deletion(name="u@", mechanism=SHA_256):
    return {"name": name, "mechanism": mechanism}


def alter(*changes):
    return Ask(
        "AlterUserScramCredentials",
        {
            "deletions": [one for one in changes if "salt" not in one],
            "upsertions": [one for one in changes if "salt" in one],
        },
    )


def describe(*names, **more):
    return Ask("DescribeUserScramCredentials", {"users": [{"name": name} for name in names]}, **more)


def shown(name):
    """Waits until the broker has applied the first credential of a user."""
    return describe(name, until={"results.0.error_code": 0})


BOTH = ("AlterUserScramCredentials", "DescribeUserScramCredentials")

CASES = [
    # Apache Kafka 4.4.0 can lose a new credential if the same request deletes all others of its mechanism. So a user always remains.
    Case(
        BOTH,
        "credentials are set, replaced and deleted",
        alter(upsertion(), upsertion("kept@")),
        alter(upsertion(mechanism=SHA_512, iterations=16384)),
        alter(upsertion(iterations=5000), upsertion("second@")),
        shown("second@"),
        describe("u@"),
        describe(),
        Ask("DescribeUserScramCredentials", {"users": None}),
        alter(deletion(), deletion("second@"), upsertion("third@")),
        shown("third@"),
        describe("u@", "second@", "third@", "third@", ""),
    ),
    Case(
        "AlterUserScramCredentials",
        "invalid changes",
        alter(),
        *[
            alter(change)
            for change in (
                upsertion(""),
                upsertion(mechanism=0),
                upsertion(mechanism=3),
                upsertion(iterations=4095),
                upsertion(iterations=16385),
                upsertion(iterations=-1),
                deletion(),
                deletion(""),
                deletion(mechanism=0),
            )
        ],
    ),
    Case("AlterUserScramCredentials", "an empty salted password", alter(upsertion(salted_password=b""))),
    Case(
        "AlterUserScramCredentials",
        "a user twice",
        alter(upsertion(), upsertion(mechanism=SHA_512)),
        alter(deletion(), upsertion()),
        alter(upsertion()),
        alter(deletion(), upsertion()),
        alter(deletion(), deletion()),
        alter(upsertion(), upsertion(iterations=1)),
        alter(upsertion(iterations=1), upsertion()),
    ),
    Case(
        "CreateDelegationToken",
        "without a login",
        Ask("CreateDelegationToken", {"max_lifetime_ms": -1}),
        Ask("CreateDelegationToken", {"owner_principal_type": "User", "owner_principal_name": "ann"}),
    ),
    *[
        Case(api, "without a login", Ask(api, {"hmac": b"h" * 64}))
        for api in ("RenewDelegationToken", "ExpireDelegationToken")
    ],
    Case("DescribeDelegationToken", "without a login", Ask("DescribeDelegationToken", {"owners": None})),
]
