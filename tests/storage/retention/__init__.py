"""Retention, deletion of records, timestamps, and compression by the broker.

Short intervals make the broker look for expired segments every 200 ms. Each wait ends as soon as its condition holds. Apache Kafka's
command-line tools, its dump tool and confluent-kafka use the same broker. Some tests restart it after a clean stop and
after `kill -9`.
"""
