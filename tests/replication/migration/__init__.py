"""Clusters that move between Apache Kafka and Yeoul. Most tests run only at night."""
