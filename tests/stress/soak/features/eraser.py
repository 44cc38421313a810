"""Erases a former customer before each fault, and searches all stored bytes when the receipts are complete."""

import contextlib
import json
import random
import re
import time

from pyarrow import BufferReader, parquet

from tests.harness.erasures import decompressed_batches, files_below
from tests.harness.faults.history import COMMITTED, UNKNOWN
from tests.stress.soak.features.notes import Write
from tests.stress.soak.features.routines import Unavailable, answered
from tests.stress.soak.features.shop import CONFIGS, secret_of

NO_MATCH = 3


def secrets_in(content):
    parts = [content, *decompressed_batches(content)]
    if content.startswith(b"PAR1") and content.endswith(b"PAR1"):
        parts.append(str(parquet.read_table(BufferReader(content)).to_pydict()).encode())
    return {secret.decode() for part in parts for secret in re.findall(rb"tel:[0-9a-f]{12}", part)}


def contents_below(*folders):
    for path in set().union(*map(files_below, folders)):
        with contextlib.suppress(FileNotFoundError):
            yield path, path.read_bytes()


class Eraser:
    """`pending` has the topic of each erasure, by id. `erased_object` has the content of an object from before an erasure."""

    def __init__(self, shop, bucket, lake):
        self.shop, self.cluster, self.bucket, self.lake = shop, shop.cluster, bucket, lake
        self.write = self.erased_object = None
        self.pending = {}

    def copies_of(self, *keys):
        """It omits the images of the disks, because an erasure does not cover free blocks."""
        secrets = set(map(secret_of, keys))
        places = {
            "disks": contents_below(*(node.data for node in self.cluster.nodes)),
            "bucket": self.bucket.contents(),
            "tables": contents_below(self.lake.location),
        }
        return {
            place: {path: found for path, content in files if (found := secrets & secrets_in(content))}
            for place, files in places.items()
        }

    def begin(self):
        keys = self.cluster.until(self.shop.former_customers, "a customer leaves")
        self.write = Write(random.choice([keys[-1], random.choice(keys)]), outcome=UNKNOWN)
        found = self.copies_of(self.write.key)
        self.shop.counts.update(f"erasures in the {place}" for place, paths in found.items() if paths)
        for path in found["bucket"]:
            self.erased_object = self.bucket.read(path) or self.erased_object
        self.shop.notes.writes.append(self.write)
        for topic in CONFIGS:
            answered(self.request, topic)

    def request(self, topic):
        """While a replica is out of sync, the command erases what it finds, and asks for a repetition. That can find no record."""
        done = self.cluster.attempt(f"erase --topic {topic} --key {self.write.key} --execute --output json")
        is_incomplete = "is out of sync" in done.stderr
        is_repetition = topic in self.pending.values()
        is_complete = done.returncode == 0 or (is_repetition and done.returncode == NO_MATCH)
        assert is_complete or is_incomplete, f"erase exited with {done.returncode}: {done.stdout}{done.stderr}"
        self.pending |= {it["id"]: topic for it in json.loads(done.stdout)["erasures"]}
        if is_incomplete:
            raise Unavailable(done.stderr)

    def check_receipt(self, erasure_id):
        done = self.cluster.attempt(f"erase --status={erasure_id}")
        if done.returncode:
            raise Unavailable(done.stdout + done.stderr)

    def finish(self):
        for erasure_id in self.pending:
            answered(self.check_receipt, erasure_id)
        self.pending.clear()
        self.write.acknowledged_at = time.monotonic()
        self.write.outcome = COMMITTED
        self.check_erased()

    def check_erased(self):
        keys = self.shop.notes.erasures()
        found = self.copies_of(*keys)
        assert not any(found.values()), (
            f"all receipts are complete, but copies remain: {found}; the newest is for {secret_of(self.write.key)}"
        )
        return f"{len(keys)} customers"
