// Starts the image, prints its address, and waits for the end of standard input.
import { text } from "node:stream/consumers";
import { KafkaContainer } from "@testcontainers/kafka";

const kafka = await new KafkaContainer("yeoul:8.0.0").start();
console.log(`${kafka.getHost()}:${kafka.getMappedPort(9093)}`);
await text(process.stdin);
await kafka.stop();
