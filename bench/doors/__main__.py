"""Features against their peers: bench/run doors [PART ...]

sql, values     `yeoul sql` on a million records, and on as many current values, against DuckDB
produce         `yeoul produce` against kcat
lookups         lookups over HTTP against PostgreSQL
baskets, hot    puts against PostgreSQL: spread items, and one item in every basket with 2.6 ms for each flush
follower        puts at a follower against the leader
restore         a restore of 5 GB against `cp`
topics, writes  the CPU time of the backup: at ten times the topics, and for writes
survey          each feature through each interface, the worst first. FEATURES=sql,lake selects some: see features.py
list            the memory for a list of 30 million keys. It runs only by name

It needs the Python packages of `tests/run sql`, kcat, curl, GNU time, wrk and PostgreSQL. SCALE multiplies the sizes,
and BENCH_DIR selects the disk. Most times are the median of ROUNDS (3) runs, and a round of lookups or puts takes
ROUND_SECONDS (3). Exits with 1 if a target is missed.
"""

from bench import backup, get, put
from bench.doors import backups, records
from bench.doors.commands import GNU_TIME
from bench.doors.survey import survey
from bench.parts import Part, run_parts

PARTS: dict[str, Part] = {
    "sql": records.sql,
    "values": records.values,
    "produce": records.produce,
    "lookups": get.rate,
    "baskets": put.rate,
    "hot": put.slow,
    "follower": put.follower,
    "restore": backup.restore,
    "topics": backups.topics,
    "writes": backups.writes,
    "survey": survey,
    "list": records.large_list,
}

if __name__ == "__main__":
    get.require(GNU_TIME, "time")
    run_parts(__doc__, PARTS, only_by_name="list")
