"""Kafka's clients, tools and systems work as they do with Apache Kafka."""
