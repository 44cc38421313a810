"""Compares the output of Kafka's deserializers: numbers at their limits, texts, and invalid bytes."""

import struct

import pytest

from tests.compatibility.commands.cases import Case, each

PACKAGE = "org.apache.kafka.common.serialization"
CLASSES = [
    "Short",
    "Integer",
    "Long",
    "Float",
    "Double",
    "UUID",
    "Boolean",
    "ByteBuffer",
    "Bytes",
    "String",
    "Void",
    "List",
    "Nope",
]
NUMBERS = {
    ">h": [0, -1, 0x7FFF],
    ">i": [1, -1, -(2**31)],
    ">q": [7, -(2**63), 2**63 - 1],
    ">f": [1.5, float("inf"), 9_999_999, 1e7, 0.001, 0.0009, -0.0, float("nan"), 1e-45],
    ">d": [1.5, 1e16, 12345.678, 0.001, 9.999999999999998e-4, float("-inf"), 5e-324, 1.7976931348623157e308],
}
TEXTS = [
    "1-2-3-4-5",
    "6A8B9C10-1111-2222-3333-444444444444",
    "12345678-12345-12345-12345-123456789012345",
    "여울",
    "a\\b~\x7f",
    "",
]
VALUES = [
    *[struct.pack(form, value) for form, values in NUMBERS.items() for value in values],
    *[text.encode() for text in TEXTS],
    b"\x00",
    b"\x01",
    b"\x02",
    b"\xfe\xff\x00\xe9\x00b",
    b"\xff\xfe\xe9\x00\x62",
    b"\xd8\x00\x00\x61\x00",
    b"\xd8\x00\x00",
]
READ = f"--bootstrap-server {{broker}} --partition 0 --offset earliest --skip-message-on-error --max-messages {len(VALUES)}"
CHARSETS = [
    "value.deserializer.encoding=UTF-16",
    *[
        f"value.deserializer.{words}"
        for words in (
            "value.deserializer.encoding=UTF-16",
            "deserializer.encoding=UTF-16LE",
            "deserializer.encoding=ISO-8859-1",
            "deserializer.encoding=us-ascii",
            "deserializer.encoding=NOPE",
        )
    ],
]


def case(title, arguments):
    return Case(f"console-consumer: {title}", "console-consumer", f"{READ} {arguments}", exact=True)


ALL = [
    *[
        case(f"values by {name}", f"--topic deserialized --value-deserializer {PACKAGE}.{name}Deserializer")
        for name in CLASSES
    ],
    *[
        case(
            words,
            f"--topic deserialized --value-deserializer {PACKAGE}.StringDeserializer --formatter-property {words}",
        )
        for words in CHARSETS
    ],
    case(
        "a deserializer for keys, headers and values, from a file",
        "--topic deserialized-parts --formatter-config {home}/formatter.properties",
    ),
    case(
        "a property overrides the file",
        "--topic deserialized-parts --formatter-config {home}/formatter.properties "
        "--formatter-property key.separator=| --formatter-property print.headers=false",
    ),
    case(
        "a flag overrides a property",
        "--topic deserialized-parts --formatter-config {home}/formatter.properties "
        f"--key-deserializer {PACKAGE}.StringDeserializer",
    ),
]


@pytest.fixture(scope="module")
def values(commands):
    """Creates a topic with the values above, one with headers and keys, and a file with properties."""
    commands.create("deserialized", 1)
    commands.produce("deserialized", [value.hex() for value in VALUES], "--timeout", "0", "--value-format", "hex")
    commands.create("deserialized-parts", 1)
    lines = [f"h:{number:02}\t{number}\t{number * 1.5}" for number in range(len(VALUES))]
    commands.produce(
        "deserialized-parts",
        lines,
        "--timeout",
        "0",
        "--reader-property",
        "parse.key=true",
        "--reader-property",
        "parse.headers=true",
        "--key-format",
        "integer",
        "--value-format",
        "float",
    )
    (commands.home / "formatter.properties").write_text(
        "print.key=true\nprint.headers=true\nkey.separator=\\ -\\ \n"
        f"key.deserializer={PACKAGE}.IntegerDeserializer\nvalue.deserializer={PACKAGE}.FloatDeserializer\n"
        f"headers.deserializer={PACKAGE}.ShortDeserializer\n"
    )


@each(ALL)
def test_deserializers(commands, values, case):
    commands.compare(case)


def test_console_consumer_null_values_with_every_deserializer(commands):
    """Checks that a missing value is printed as the null literal. Kafka's tool deserializes the literal: `null` becomes 1853189228."""
    commands.create("deserialized-null", 1)
    commands.produce("deserialized-null", ["NULL"], "--reader-property", "null.marker=NULL")
    for name in ("Integer", "Long", "UUID", "Void"):
        told = commands.consume("deserialized-null", 1, "--value-deserializer", f"{PACKAGE}.{name}Deserializer")
        assert told == ["null"], f"by {name} it printed {told}"


# For each type: a text, its bytes in the log, an invalid text, and the expected error.
TYPES = {
    "string": ("여울", "여울".encode(), None, None),
    "short": ("-2", b"\xff\xfe", "40000", "-32768 to 32767"),
    "integer": ("256", b"\0\0\1\0", "x", "-2147483648 to 2147483647"),
    "long": ("-1", b"\xff" * 8, "1.5", "64-bit number"),
    "float": ("1.5", struct.pack(">f", 1.5), "x", "number"),
    "double": ("1.0E16", struct.pack(">d", 1e16), "x", "number"),
    "boolean": ("true", b"\1", "1", "true or false"),
    "escaped": ("a\\x00", b"a\0", "\\", "escaped bytes"),
    "uuid": ("6a8b9c10-1111-2222-3333-444444444444", b"6a8b9c10-1111-2222-3333-444444444444", "1", "UUID"),
    "hex": ("00ff", b"\0\xff", "0", "two hexadecimal digits"),
    "base64": ("AP8=", b"\0\xff", "A", "base64"),
    "json": ('{"a": [1]}', b'{"a": [1]}', "{", "JSON"),
}


def test_every_type_of_key_and_value(commands):
    """Checks that every text is read as it was written, and that the error for an invalid text contains the type."""
    commands.create("types", 1)
    for name, (text, _, _, _) in TYPES.items():
        commands.produce("types", [text], "--value-format", name)
    told = commands.consume("types", len(TYPES), "--value-format", "hex")
    assert told == [data.hex() for _, data, _, _ in TYPES.values()], f"the log contains {told}"
    for offset, (name, (text, _, wrong, expected)) in enumerate(TYPES.items()):
        command = ("--bootstrap-server", commands.broker.bootstrap, "--topic", "types")
        place = ("--partition", "0", "--offset", str(offset), "--max-messages", "1", "--value-format", name)
        code, told, _ = commands.call("console-consumer", [*command, *place])
        assert (code, told) == (0, f"{text}\n"), f"as {name} it printed {told}"
        if wrong is not None:
            code, _, error = commands.call("console-producer", [*command, "--value-format", name], f"{text}\n{wrong}\n")
            assert code == 1, f"for {name} it printed {error}"
            assert "value on line number 2" in error, f"for {name} it printed {error}"
            assert expected in error, f"for {name} it printed {error}"
