"""Tests compacted topics with clients, tools and the other broker.

Writes records of all codecs with keys and tombstones, which are compacted, also after a kill. Every key must keep its last value, and
Apache Kafka's dump tool must accept the segments. Many offset commits must result in a small log with the last commit. Transactions are
compacted up to one that is still open.

NIGHTLY=1 adds Kafka's LogCompactionTester. The other broker then reads a copy of the directory, and both compact Apache Kafka's transactions.
"""
