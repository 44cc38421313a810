"""Produce with batches from compression libraries other than Java's. If the broker accepts a batch, Java's consumers must be able to read
it."""

import gzip
import random
import struct
import zlib

import cramjam
import lz4.frame as lz4
import zstandard

from tests.compatibility.differential.cases.logs import produce
from tests.compatibility.differential.script import ONCE, Batch, Case, Topic
from tests.harness.batch import record

GZIP, SNAPPY, LZ4, ZSTD = 1, 2, 3, 4
WORDS = random.Random(1).choices([bytes([letter]) * 5 for letter in range(97, 123)], k=40_000)
SMALL = record(b"value " * 40)
# Several blocks of 64 KiB.
LARGE = record(b" ".join(WORDS))
HALF = len(SMALL) // 2
SKIPPED = struct.pack("<II", 0x184D2A50, 4) + b"note"
BLOCKS_64K = lz4.BLOCKSIZE_MAX64KB


def taken_or_not(title, codec, *payloads):
    """Sends a record in each of these encodings, without reading it. If both brokers accepted unreadable data, reading would fail for
    both."""
    batches = (Batch("a", attributes=codec, records=bytes(payload)) for payload in payloads)
    return Case("Produce", title, Topic(), *(produce((0, one)) for one in batches), versions=ONCE)


def framed(data, version, size=32 * 1024):
    """Snappy data in the framing of snappy-java."""
    blocks = (bytes(cramjam.snappy.compress_raw(data[at : at + size])) for at in range(0, len(data), size))
    return b"\x82SNAPPY\0" + version + b"".join(struct.pack(">i", len(block)) + block for block in blocks)


def zstd_window(log):
    """A Zstandard frame that requires a window of 2^log bytes."""
    worker = zstandard.ZstdCompressor(
        compression_params=zstandard.ZstdCompressionParameters.from_level(1, window_log=log)
    ).compressobj()
    return worker.compress(SMALL) + worker.flush()


def zstd(data, **settings):
    """One frame."""
    return zstandard.ZstdCompressor(**settings).compress(data)


CASES = [
    taken_or_not(
        "LZ4 with linked blocks",
        LZ4,
        *(lz4.compress(LARGE, block_linked=True, block_size=BLOCKS_64K, store_size=sized) for sized in (True, False)),
    ),
    taken_or_not(
        "LZ4 with independent blocks",
        LZ4,
        *(
            lz4.compress(LARGE, block_linked=False, block_size=size, content_checksum=summed, block_checksum=summed)
            for size in (BLOCKS_64K, lz4.BLOCKSIZE_MAX4MB)
            for summed in (True, False)
        ),
    ),
    taken_or_not(
        "LZ4 in several frames",
        LZ4,
        lz4.compress(SMALL[:HALF]) + lz4.compress(SMALL[HALF:]),
        SKIPPED + lz4.compress(SMALL),
        lz4.compress(SMALL) + b"rest",
    ),
    taken_or_not(
        "gzip in several members",
        GZIP,
        gzip.compress(SMALL[:HALF], mtime=0) + gzip.compress(SMALL[HALF:], mtime=0),
        gzip.compress(SMALL, mtime=0) + b"\0" * 4,
        zlib.compress(SMALL),
    ),
    taken_or_not(
        "snappy with and without a frame",
        SNAPPY,
        cramjam.snappy.compress_raw(LARGE),
        framed(LARGE, b"\0\0\0\1" * 2),
        framed(LARGE, b"\0\0\0\1" * 2, size=1 << 20),
        framed(SMALL, b"\1\0\0\0" * 2),
        framed(SMALL, b"\0" * 8),
        cramjam.snappy.compress(SMALL),
    ),
    taken_or_not(
        "Zstandard in several frames",
        ZSTD,
        zstd(LARGE, write_checksum=True),
        zstd(SMALL[:HALF]) + zstd(SMALL[HALF:]),
        SKIPPED + zstd(SMALL),
        zstd(SMALL) + SKIPPED,
    ),
    taken_or_not("Zstandard with large windows", ZSTD, zstd_window(27), zstd_window(28)),
]
