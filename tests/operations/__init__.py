"""Operators can secure and observe a cluster."""
