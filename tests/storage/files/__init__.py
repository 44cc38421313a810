"""Starts Yeoul and Apache Kafka on each other's log directories.

One broker writes everything that a directory can contain without transactions: records of all codecs, many segments, deleted and compacted
records, commits, configs, and the state of an idempotent producer. It is stopped normally, and in a second run killed with -9. After a kill
of Yeoul, `yeoul storage recover` runs first. Then Apache Kafka's dump tool must read every file, and the other broker must start on a copy
of the directory and serve the same. Then the brokers change roles, and the same is repeated with transactions.
"""
