"""Faults of a cluster, the clients that work meanwhile, and the search for anomalies in their history."""
