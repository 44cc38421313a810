from confluent_kafka import Consumer

consumer = Consumer(
    {
        "bootstrap.servers": "127.0.0.1:9092",
        "group.id": "hello-python",
        "auto.offset.reset": "earliest",
    }
)
consumer.subscribe(["greetings"])
while True:
    message = consumer.poll(1)
    if message and not message.error():
        print(message.value().decode())
