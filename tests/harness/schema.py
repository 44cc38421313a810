"""Reads the message definitions in `schemas/`. The README there describes the notation."""

from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

SCHEMAS = Path(__file__).resolve().parents[2] / "schemas"
FOR_EVER = 32767
PRIVATE_KEYS_FROM = 29000
NEVER = range(0)


def versions(text: str) -> range:
    """Parses `3+`, `2-7`, `4` or `none` into a range."""
    if text == "none":
        return NEVER
    if text.endswith("+"):
        return range(int(text[:-1]), FOR_EVER)
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


@dataclass
class Field:
    """A field of a struct. For an array, `kind` is the type of its elements."""

    name: str
    kind: str
    is_array: bool
    versions: range
    nullable: range
    tag: int | None
    tagged: range
    default: str | None
    never_flexible: bool


@dataclass
class Struct:
    """A struct, with its fields in wire order."""

    name: str
    fields: list[Field] = field(default_factory=list)


@dataclass
class Message(Struct):
    """A request, a response or a header, with the structs that it contains."""

    kind: str = ""
    key: int | None = None
    versions: range = NEVER
    flexible: range = NEVER
    structs: dict[str, Struct] = field(default_factory=dict)

    def names(self) -> set[str]:
        """Returns the names of all fields, including those of nested structs."""
        return {one.name for struct in (self, *self.structs.values()) for one in struct.fields}


def attributes(words: list[str]) -> dict[str, str]:
    """Returns the words of the form `name=value`."""
    return dict(word.split("=", 1) for word in words if "=" in word)


def parse_field(words: list[str]) -> Field:
    """Parses a line that defines a field."""
    options = attributes(words[3:])
    tag, _, tagged = options.get("tag", "").partition("@")
    is_array = words[1].startswith("[")
    default = options.get("default")
    return Field(
        name=words[0],
        kind=words[1].strip("[]"),
        is_array=is_array,
        versions=versions(words[2]),
        nullable=versions(options.get("nullable", "none")),
        tag=int(tag) if tag else None,
        tagged=versions(tagged) if tag else NEVER,
        # A null in Kafka's JSON file means that there is no default.
        default=None if default in ("None", '""') else default,
        never_flexible=options.get("flexible") == "none",
    )


def parse_message(block: str) -> Message:
    """Parses the block of a message. The indentation shows the struct of each field, and shared structs are found by name."""
    head, *lines = block.splitlines()
    words = head.split()
    options = attributes(words)
    message = Message(
        name=words[1],
        kind=words[0],
        key=int(options["key"]) if "key" in options else None,
        versions=versions(options["versions"]),
        flexible=versions(options["flexible"]),
    )
    open_structs = [(2, message)]
    for line in lines:
        indent = len(line) - len(line.lstrip())
        words = line.split()
        open_structs = [(depth, struct) for depth, struct in open_structs if depth <= indent]
        if words[0] == "struct":
            inner = words[1]
        else:
            one = parse_field(words)
            open_structs[-1][1].fields.append(one)
            inner = one.kind
        if inner[0].isupper():
            struct = message.structs.setdefault(inner, Struct(inner))
            # A shared struct lists its fields only once. No fields follow its other uses.
            open_structs.append((indent + 2, struct))
    return message


@cache
def messages(file: str = "messages") -> dict[str, Message]:
    """Returns all messages of a file by name."""
    blocks = (SCHEMAS / f"{file}.txt").read_text().split("\n\n")
    parsed = [parse_message(block.strip("\n")) for block in blocks if block.strip()]
    return {message.name: message for message in parsed}


@cache
def private_messages() -> dict[str, Message]:
    """Returns Yeoul's own messages by name. A field can have an earlier message as its type."""
    structs = {}
    for file in ("erasure", "get", "registry", "tier", "nodes", "reports"):
        for message in messages(file).values():
            message.structs.update(structs)
            structs[message.name] = message
    return structs


def message_named(name: str) -> Message:
    """Returns one of Kafka's or Yeoul's messages, or raises a KeyError."""
    return messages().get(name) or private_messages()[name]


def request(api: str) -> Message:
    """Returns the request of an API, by the API's name."""
    return message_named(f"{api}Request")


def response(api: str) -> Message:
    """Returns the response of an API, by the API's name."""
    return message_named(f"{api}Response")


@cache
def apis() -> dict[int, str]:
    """Returns the names of the APIs by key. APIs without a supported version are left out."""
    found = (message for message in messages().values() if message.kind == "request" and message.versions)
    return {message.key: message.name.removesuffix("Request") for message in found}


@cache
def broker_apis() -> dict[int, str]:
    """Returns the names of the APIs that brokers serve to clients, by key."""
    table = [line.split("\t") for line in (SCHEMAS / "api_keys.tsv").read_text().splitlines()]
    rows = [dict(zip(table[0], row, strict=False)) for row in table[1:] if int(row[0]) < PRIVATE_KEYS_FROM]
    return {
        int(row["api_key"]): row["name"]
        for row in rows
        if row["min"] != "none" and "broker" in row["listeners"].split(",")
    }


def error_table() -> list[list[str]]:
    """Returns code, name, whether a client may retry, and default message of each error."""
    return [line.split("\t") for line in (SCHEMAS / "error_codes.tsv").read_text().splitlines()[1:]]


@cache
def errors() -> dict[int, str]:
    """Returns the names of the errors by code."""
    return {int(code): name for code, name, *_ in error_table()}


@cache
def sentences() -> set[str]:
    """Returns the default messages of the errors."""
    return {row[3] for row in error_table()}
