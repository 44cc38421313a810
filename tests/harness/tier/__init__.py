"""Clusters with a store for the tier and the backup, their topics, and restores from that store."""
