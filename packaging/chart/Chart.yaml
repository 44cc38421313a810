apiVersion: v2
name: yeoul
description: A Kafka-compatible broker. Runs one node, two brokers with a witness, or three brokers and more.
type: application
version: 0.1.0
appVersion: "0.1.0"
keywords: [kafka, streaming]
