"""Sarama, Spring Kafka, Flink and Debezium work with the broker. librdkafka checks their results.

`--only=flink` selects one of them.
"""
