"""Clients that break the rules or take more than their share.

Only the area `frames` also runs with Apache Kafka, which does not promise the other limits. Brokers with little memory need root.
"""
