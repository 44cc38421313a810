"""Tests Kafka Connect, Kafka Streams and MirrorMaker 2 with the broker. Kafka Streams uses both of its protocols.

Each system runs as in production. The tests kill it and the broker with `kill -9`, and no data may be missing afterwards.
`tests/run systems --only=streams,mirror` runs only these two. The areas `standalone`, `mirror` and `streams-cluster` run
only by name or with NIGHTLY=1.
"""
