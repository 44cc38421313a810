"""The steps of a case. Each step is sent to both brokers, and the outcomes are compared.

In the fields of a request

- a text that starts with `$` is a variable that an earlier step saved: `"$member"`;
- `@` in a text becomes a name that is unique for the case and the version: `"orders@"`;
- a `Batch` is encoded as a record batch.

`"$orders@.id"` is the id of the topic `orders@`, or an unknown id if the case has not created the topic.
"""

from dataclasses import dataclass, field

from tests.harness.batch import batch, record

# Instead of a range: the case runs once, with the newest version of each API that both brokers support.
ONCE = range(0)
RAW_ID = 7
NOBODYS_ID = "0d1ff000-0000-4000-8000-000000000000"


@dataclass
class Ask:
    """A request and its response. `save` stores values of the response in variables, by path: `{"member": "member_id"}`."""

    api: str
    fields: dict = field(default_factory=dict)
    save: dict = field(default_factory=dict)
    # The connection. Only "a" is shared with other cases.
    on: str = "a"
    # A fixed version. By default, APIs under test use that of the round, and others the newest one that both brokers support.
    version: int | None = None
    # `Answer` reads the response later.
    later: bool = False
    # False if there is no response. The connection stays open or not, which is the outcome.
    answered: bool = True
    # Whether the outcome is compared.
    compared: bool = True
    # The request is repeated until the response has these values.
    until: dict | None = None


@dataclass
class Answer:
    """Reads the response to a request that was sent with `later`."""

    on: str
    save: dict = field(default_factory=dict)


@dataclass
class Raw:
    """Sends bytes from a function of the tested version: `lambda version: b"..."`."""

    data: object
    # The API whose response is possible. Its request has the correlation id `RAW_ID`.
    api: str = "ApiVersions"


@dataclass
class Topic:
    """Creates a topic and waits until its partitions have leaders."""

    name: str = "t@"
    partitions: int = 1
    configs: dict = field(default_factory=dict)


@dataclass
class NoTopic:
    """Deletes a topic and waits until it is unknown."""

    name: str = "t@"


@dataclass
class Hangup:
    """Closes a connection of the case."""

    on: str


@dataclass
class Case:
    """Steps that use the APIs under test in each of their versions, and other APIs in the newest one."""

    apis: object
    title: str
    steps: tuple
    versions: range | None = None

    def __init__(self, apis, title, *steps, versions=None):
        self.apis = (apis,) if isinstance(apis, str) else tuple(apis)
        self.title = title
        self.steps = steps
        self.versions = versions


@dataclass
class Batch:
    """A record batch with values, or (key, value) pairs. The other parameters are those of `batch.batch`."""

    values: tuple
    told: dict

    def __init__(self, *values, **told):
        self.values = values
        self.told = told

    def records(self):
        pairs = (value if isinstance(value, tuple) else (None, value) for value in self.values)
        return b"".join(record(as_bytes(value), at, key=as_bytes(key)) for at, (key, value) in enumerate(pairs))

    def encode(self, resolve):
        told = {name: resolve(value) for name, value in self.told.items()}
        records = told.pop("records", None)
        return batch(self.records() if records is None else records, **{"count": len(self.values), **told})


def as_bytes(text):
    """Converts text or bytes to bytes. None stays None."""
    return text.encode() if isinstance(text, str) else text


def on_topic(name, **fields):
    """A topic in a request, by name or by id, depending on the version."""
    topic_id = fields.pop("topic_id", f"${name}.id")
    return {"name": name, "topic": name, "topic_id": topic_id, **fields}


class Variables:
    """The saved values of one broker, for one version of a case."""

    def __init__(self, own):
        # The replacement for `@`.
        self.own = own
        self.saved = {}

    def resolve(self, value):
        """Replaces variables and names in a value."""
        if isinstance(value, str):
            return self.text(value)
        if isinstance(value, Batch):
            return value.encode(self.resolve)
        if isinstance(value, dict):
            return {name: self.resolve(one) for name, one in value.items()}
        if isinstance(value, (list, tuple)):
            return [self.resolve(one) for one in value]
        if isinstance(value, Sum):
            return self.resolve(value.variable) + value.more
        return value

    def text(self, text):
        named = text.replace("@", self.own)
        if not text.startswith("$"):
            return named
        return self.saved.get(named[1:], NOBODYS_ID) if named.endswith(".id") else self.saved[named[1:]]

    def save(self, paths, answer):
        for name, path in paths.items():
            self.saved[name.replace("@", self.own)] = at_path(answer, path)

    def name_of(self, value):
        """The variable with this value, if any."""
        return next((f"${name}" for name, known in self.saved.items() if known == value), None)


@dataclass
class Sum:
    """A variable plus a number."""

    variable: str
    more: int


def at_path(answer, path):
    """The part of a response at a path such as `topics.0.error_code`."""
    for word in path.split("."):
        answer = answer[int(word) if word.isdigit() else word]
    return answer
