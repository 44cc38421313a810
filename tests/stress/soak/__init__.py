"""A long mixed load with kills. A ledger contains every acknowledged record.

Three clients write at a limited rate to two topics. One topic keeps all records. In the other, `retention.bytes` and DeleteRecords remove
records that the group has committed. A group with one consumer of each client handles all records. The test also creates and deletes
short-lived topics. About every 25 seconds it kills the broker, a writer or a consumer with `kill -9`, or stops the broker cleanly.

At the end the group must have handled every acknowledged record at its acknowledged offset. The records of each writer occur once and in
order, deleted records have not returned, the logs have no gaps, and the broker's memory was always below a limit.

`--only=brokers` and `--only=witness` run all features together on a cluster instead: see features/__init__.py.

    SOAK_SECONDS  duration (3600)
    SOAK_RATE     records per second and writer (200)
    SEED          seed of the random events (7)
"""

import os

SECONDS = int(os.environ.get("SOAK_SECONDS", "3600"))
SEED = int(os.environ.get("SEED", "7"))
