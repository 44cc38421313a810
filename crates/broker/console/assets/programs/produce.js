const { Kafka } = require("kafkajs")

async function main() {
  const producer = new Kafka({ brokers: ["127.0.0.1:9092"] }).producer()
  await producer.connect()
  await producer.send({ topic: "greetings", messages: [{ value: "hello" }] })
  await producer.disconnect()
}
main()
