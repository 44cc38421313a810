"""A test with its own broker. docs/how-to/develop/testing.md explains how to run it."""

from confluent_kafka import Consumer, Producer


def test_an_order_arrives(yeoul_broker):
    servers = {"bootstrap.servers": yeoul_broker.address}
    producer = Producer(servers)
    producer.produce("orders", b"tea")
    producer.flush(30)

    with Consumer({**servers, "group.id": "shop", "auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe(["orders"])
        assert consumer.poll(30).value() == b"tea"
