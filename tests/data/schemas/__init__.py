"""The schema registry, and the readers that decode Avro, Protobuf and JSON Schema.

`--only=AREA` selects a file. Apache Kafka has no schema registry, so no test runs against it.
"""
