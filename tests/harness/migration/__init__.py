"""The hosts and the clients of a cluster that moves from Apache Kafka to Yeoul."""
