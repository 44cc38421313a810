"""A cluster keeps its records and stays available, also with nodes of Apache Kafka."""
