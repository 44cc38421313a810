"""Ten clients and Kafka's command-line tools on a running broker.

The areas for `--only` are the keys of `lab.CLIENTS`, `kafka-tools` and `consumer-protocol`.
`--page` runs the checks against Yeoul and against Apache Kafka, and updates docs/reference/reports/clients.md.
"""
