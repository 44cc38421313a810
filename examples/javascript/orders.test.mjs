// A test with its own broker. docs/how-to/develop/testing.md explains how to run it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Consumer, Producer } from "@platformatic/kafka";
import { startBroker } from "yeoul";

test("an order arrives", { timeout: 60_000 }, async (t) => {
  const broker = await startBroker({ "num.partitions": 3 });
  const servers = { clientId: "shop", bootstrapBrokers: [broker.address] };
  const producer = new Producer({ ...servers, autocreateTopics: true });
  const consumer = new Consumer({ ...servers, groupId: "shop", maxWaitTime: 100 });
  t.after(async () => {
    await producer.close();
    await consumer.close(true);
    await broker.stop();
  });

  await producer.send({ messages: [{ topic: "orders", value: Buffer.from("tea") }] });
  const orders = await consumer.consume({ topics: ["orders"], mode: "earliest" });
  const [order] = await once(orders, "data");
  assert.equal(order.value.toString(), "tea");
});
