"""Runs the same commands with Yeoul's and Apache Kafka's tools on one broker, and compares their standard output and exit codes.

Values that always differ are masked: ids, times, and the name of the tool. Further tests run only Yeoul's tools: group members, signals,
closed pipes and unavailable brokers. After a run of all tests, the calls of Kafka's tools must match docs/reference/reports/tools.md.
"""
