"""Decodes the files of a table, so that a test can search them for erased data."""

import zlib

import pyarrow
from pyarrow import parquet
from pyiceberg.avro.decoder import StreamingBinaryDecoder


def decoded(path: str, content: bytes) -> bytes:
    """All pages and statistics of Parquet, or all blocks of Avro."""
    if ".parquet" in path:
        file = parquet.ParquetFile(pyarrow.BufferReader(content))
        return repr((file.read().drop_columns("_timestamp").to_pylist(), file.metadata.to_dict())).encode()
    # The last 16 bytes of Avro also end its header and each block.
    blocks = map(StreamingBinaryDecoder, content.split(content[-16:])[1:-1] if ".avro" in path else [])
    return b"".join(zlib.decompress(block.read_bytes(), -15) for block in blocks if block.read_int())
