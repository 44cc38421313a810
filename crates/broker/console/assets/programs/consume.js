const { Kafka } = require("kafkajs")

async function main() {
  const consumer = new Kafka({ brokers: ["127.0.0.1:9092"] }).consumer({ groupId: "hello-js" })
  await consumer.connect()
  await consumer.subscribe({ topic: "greetings", fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ message }) => console.log(message.value.toString()),
  })
}
main()
