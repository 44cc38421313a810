"""Observability: metrics, health checks, caches, slow requests, and limits of connections.

The suite tests Yeoul only. Apache Kafka has none of these interfaces, only the same metric names.
"""
