"""Calls Apache Kafka's tools for settings, features and the quorum, all in one JVM.

The suite also checks that changed settings take effect and survive a restart, and that a running Apache Kafka describes every setting
with the same fields.

After a run of all tests, the calls of Kafka's tools must match docs/reference/reports/tools.md.
"""
