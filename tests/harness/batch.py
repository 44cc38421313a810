"""Builds record batches in which any byte can be wrong."""

import struct
from collections.abc import Sequence

POLYNOMIAL = 0x82F63B78
TRANSACTIONAL = 0x10
# With the default retention, Apache Kafka deletes records of this age 30 s after its start. To keep them, set `log.retention.ms=-1`.
WRITTEN_MS = 1_700_000_000_000


def table_entry(index: int) -> int:
    """Computes one entry of the CRC-32C table."""
    for _ in range(8):
        index = (index >> 1) ^ (POLYNOMIAL if index & 1 else 0)
    return index


TABLE = [table_entry(index) for index in range(256)]


def crc32c(data: bytes) -> int:
    """Computes CRC-32C (Castagnoli)."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc = (crc >> 8) ^ TABLE[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def uvarint(value: int) -> bytes:
    """Encodes an unsigned varint."""
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)


def varint(value: int) -> bytes:
    """Encodes a zig-zag varint."""
    return uvarint((value << 1) ^ (value >> 63))


def field(data: bytes | None, length: int | None = None) -> bytes:
    """Encodes a key or a value with its length, which can be false."""
    size = length if length is not None else -1 if data is None else len(data)
    return varint(size) + (data or b"")


def record(
    value: bytes | None,
    offset_delta: int = 0,
    key_length: int | None = None,
    length_error: int = 0,
    key: bytes | None = None,
    timestamp_delta: int = 0,
    headers: Sequence[tuple[bytes | None, bytes | None]] = (),
) -> bytes:
    """Encodes a record, by default without a key. key_length and length_error make its lengths false."""
    named = b"".join(field(name) + field(content) for name, content in headers)
    head = b"\0" + varint(timestamp_delta) + varint(offset_delta)
    body = head + field(key, key_length) + field(value) + varint(len(headers)) + named
    return varint(len(body) + length_error) + body


def batch(
    records: bytes,
    count: int = 1,
    last_delta: int | None = None,
    magic: int = 2,
    attributes: int = 0,
    crc_error: int = 0,
    length_error: int = 0,
    producer: tuple[int, int, int] = (-1, -1, -1),
    times: tuple[int, int] = (WRITTEN_MS, WRITTEN_MS),
    base_offset: int = 0,
    epoch: int = -1,
) -> bytes:
    """Encodes a batch of encoded records. Every field that can be false has a parameter.

    `producer` is (id, epoch, base sequence), `times` is (first, largest) in milliseconds, and `epoch` is the leader's.
    `crc_error` and `length_error` are added to the correct values.
    """
    last = count - 1 if last_delta is None else last_delta
    checked = struct.pack(">hiqqqhii", attributes, last, *times, *producer, count) + records
    checksum = (crc32c(checked) + crc_error) & 0xFFFFFFFF
    return struct.pack(">qiibI", base_offset, len(checked) + 9 + length_error, epoch, magic, checksum) + checked


def produce_body(topic: str, data: bytes, acks: int = -1, records_length: int | None = None) -> bytes:
    """Encodes a Produce request, version 7, for partition 0."""
    length = len(data) if records_length is None else records_length
    name = topic.encode()
    head = struct.pack(">hhii", -1, acks, 10_000, 1) + struct.pack(">h", len(name)) + name
    return head + struct.pack(">iii", 1, 0, length) + data
