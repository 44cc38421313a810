"""The metadata quorum of Yeoul works together with the controllers of Apache Kafka: as an observer, and as a voter.

The tests take long, so they run only on request: `tests/run quorum`. SEED (0) and ROUNDS (40) control the random failures.
"""
