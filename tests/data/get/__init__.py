"""Lookups of keys, and manual corrections. Only Yeoul looks up keys, so no test runs against Apache Kafka.

Each area of `areas.py` has its own cluster. `--only=AREA,AREA` selects areas.
"""
