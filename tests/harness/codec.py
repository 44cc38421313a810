"""Encodes and decodes messages by their tables in schemas/. A message is a dict of its fields.

Missing fields of a request get their defaults, and fields that a version does not have are omitted. Values are not validated, so that tests
can send invalid ones: None is always written as null.
"""

import struct
import uuid
from typing import Any

from tests.harness.batch import uvarint
from tests.harness.schema import Field, Message, Struct, messages

NUMBERS = {"bool": ">?", "i8": ">b", "i16": ">h", "i32": ">i", "i64": ">q", "u16": ">H", "u32": ">I", "f64": ">d"}
NO_UUID = str(uuid.UUID(int=0))

# A message or a struct, with the names of schemas/. An array is a list, and a UUID is a string.
Fields = dict[str, Any]


class Malformed(Exception):
    """The bytes do not match the table."""


def default(field: Field, message: Message, version: int) -> Any:
    """The default of a field."""
    if field.default == "null" and version in field.nullable:
        return None
    if field.is_array:
        return []
    if field.kind in NUMBERS:
        return default_number(field)
    if field.kind in message.structs:
        return {}
    return {"uuid": NO_UUID, "string": "", "bytes": b"", "records": b""}[field.kind]


def default_number(field: Field) -> bool | int | float:
    text = field.default or "0"
    if field.kind == "bool":
        return text.lower() == "true"
    return float(text) if field.kind == "f64" else int(text, 0)


def length(count: int | None, flexible: bool, short: bool = False) -> bytes:
    """Encodes the length of a string, of bytes or of an array; None is null."""
    if flexible:
        return uvarint(0 if count is None else count + 1)
    return struct.pack(">h" if short else ">i", -1 if count is None else count)


class Encoder:
    """Encodes messages of one type in one version."""

    def __init__(self, message: Message, version: int) -> None:
        self.message = message
        self.version = version
        self.is_flexible = version in message.flexible

    def fields(self, one: Struct, value: Fields) -> bytes:
        """Encodes the fields of a struct, then its tagged fields. `value["_tags"]` adds unknown tags."""
        out = bytearray()
        tags = dict(value.get("_tags", {}))
        for field in one.fields:
            if self.version not in field.versions:
                continue
            if self.version in field.tagged:
                if field.name in value:
                    tags[field.tag] = self.field(field, value[field.name])
                continue
            what = value[field.name] if field.name in value else default(field, self.message, self.version)
            out += self.field(field, what)
        return bytes(out) + (self.tags(tags) if self.is_flexible else b"")

    def tags(self, tags: dict[int, bytes]) -> bytes:
        out = uvarint(len(tags))
        for tag, data in sorted(tags.items()):
            out += uvarint(tag) + uvarint(len(data)) + data
        return out

    def field(self, field: Field, value: Any) -> bytes:
        flexible = self.is_flexible and not field.never_flexible
        if not field.is_array:
            return self.one(field, value, flexible)
        if value is None:
            return length(None, flexible)
        elements = (self.one(field, each, flexible, is_element=True) for each in value)
        return length(len(value), flexible) + b"".join(elements)

    def one(self, field: Field, value: Any, flexible: bool, is_element: bool = False) -> bytes:
        """Encodes a field that is no array, or one element of an array."""
        if field.kind in self.message.structs:
            return self.struct(field, value, is_element)
        if field.kind in NUMBERS:
            return struct.pack(NUMBERS[field.kind], value)
        if field.kind == "uuid":
            return uuid.UUID(value).bytes
        data = value.encode() if isinstance(value, str) else value
        return length(None if data is None else len(data), flexible, field.kind == "string") + (data or b"")

    def struct(self, field: Field, value: Fields | None, is_element: bool) -> bytes:
        """Encodes a nested struct. If it may be null, its first byte says whether it is."""
        marked = self.version in field.nullable and not is_element and not field.is_array
        if value is None:
            return b"\0" if self.version in field.tagged else b"\xff"
        return (b"\x01" if marked else b"") + self.fields(self.message.structs[field.kind], value)


def encode(message: Message, version: int, value: Fields) -> bytes:
    """Encodes a message."""
    return Encoder(message, version).fields(message, value)


class Decoder:
    """Decodes messages of one type in one version."""

    def __init__(self, message: Message, version: int, data: bytes) -> None:
        self.message = message
        self.version = version
        self.is_flexible = version in message.flexible
        self.data = memoryview(data)
        self.at = 0

    def take(self, count: int) -> bytes:
        if count < 0 or self.at + count > len(self.data):
            raise Malformed(f"{count} bytes expected at position {self.at} of {len(self.data)}")
        self.at += count
        return bytes(self.data[self.at - count : self.at])

    def number(self, kind: str) -> Any:
        form = NUMBERS[kind]
        return struct.unpack(form, self.take(struct.calcsize(form)))[0]

    def uvarint(self) -> int:
        value = shift = 0
        while True:
            (byte,) = self.take(1)
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    def length(self, flexible: bool, short: bool = False) -> int | None:
        """Decodes the length of a string, of bytes or of an array; None is null."""
        count = self.uvarint() - 1 if flexible else self.number("i16" if short else "i32")
        return None if count < 0 else count

    def fields(self, one: Struct) -> Fields:
        value = {}
        for field in one.fields:
            if self.version not in field.versions:
                continue
            if self.version in field.tagged:
                value[field.name] = self.untold(field)
            else:
                value[field.name] = self.field(field)
        if self.is_flexible:
            self.tags(one, value)
        return value

    def untold(self, field: Field) -> Any:
        """The value of a tagged field that is missing."""
        value = default(field, self.message, self.version)
        return self.defaults(field) if value == {} else value

    def defaults(self, field: Field) -> Fields:
        fields = self.message.structs[field.kind].fields
        return {one.name: default(one, self.message, self.version) for one in fields if self.version in one.versions}

    def tags(self, one: Struct, value: Fields) -> None:
        """Adds the tagged fields to `value`. Unknown tags go to `value["_tags"]`, as bytes."""
        known = {field.tag: field for field in one.fields if self.version in field.tagged}
        for _ in range(self.uvarint()):
            tag, size = self.uvarint(), self.uvarint()
            end = self.at + size
            if tag in known:
                value[known[tag].name] = self.field(known[tag])
                if self.at != end:
                    raise Malformed(f"tag {tag} ends at position {self.at}, expected {end}")
            else:
                value.setdefault("_tags", {})[tag] = self.take(size)

    def field(self, field: Field) -> Any:
        flexible = self.is_flexible and not field.never_flexible
        if not field.is_array:
            return self.one(field, flexible)
        count = self.length(flexible)
        return None if count is None else [self.one(field, flexible, is_element=True) for _ in range(count)]

    def one(self, field: Field, flexible: bool, is_element: bool = False) -> Any:
        """Decodes a field that is no array, or one element of an array."""
        if field.kind in self.message.structs:
            marked = self.version in field.nullable and not is_element and not field.is_array
            if marked and (self.uvarint() == 0 if self.version in field.tagged else self.number("i8") < 0):
                return None
            return self.fields(self.message.structs[field.kind])
        if field.kind in NUMBERS:
            return self.number(field.kind)
        if field.kind == "uuid":
            return str(uuid.UUID(bytes=self.take(16)))
        count = self.length(flexible, field.kind == "string")
        if count is None:
            return None
        return self.take(count).decode() if field.kind == "string" else self.take(count)


def decode(message: Message, version: int, data: bytes) -> Fields:
    """Decodes a message. Raises `Malformed` if bytes are missing or left over."""
    decoder = Decoder(message, version, data)
    value = decoder.fields(message)
    if decoder.at != len(data):
        raise Malformed(f"{len(data) - decoder.at} unexpected bytes after the message")
    return value


def request_header(key: int, version: int, correlation_id: int, client_id: str | None, flexible: bool) -> bytes:
    """Encodes the header of a request. `flexible` is true for flexible versions."""
    header = {
        "request_api_key": key,
        "request_api_version": version,
        "correlation_id": correlation_id,
        "client_id": client_id,
    }
    return encode(messages()["RequestHeader"], 2 if flexible else 1, header)


def response_header_size(api: str, flexible: bool) -> int:
    """The bytes of a response's header: the correlation id, and in flexible versions an empty list of tags.

    ApiVersions never has tags there, because older clients must be able to read its response.
    """
    return 5 if flexible and api != "ApiVersions" else 4
