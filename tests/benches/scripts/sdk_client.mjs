// One round of sdk.py. Usage: node sdk_client.mjs ours|peer ADDRESS TOPIC RECORDS

import assert from 'node:assert';
import kafkajs from 'kafkajs';
import { Tidegate } from 'tidegate';

const [side, address, topic] = process.argv.slice(2);
const count = Number(process.argv[5]);
/** The records between two waits for their answers. */
const PART = 10_000;

async function ours() {
  const tg = new Tidegate(address);
  return {
    send(records) {
      for (const { key, value } of records) tg.produce(topic, value, { key });
      return tg.flush();
    },
    async read(take) {
      for await (const record of tg.consume(topic, { group: topic })) take(record.value);
    },
  };
}

async function peer() {
  const kafka = new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING });
  const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await producer.connect();
  return {
    send: (records) => producer.send({ topic, messages: records.map(({ key, value }) => ({ key, value: JSON.stringify(value) })) }),
    async read(take) {
      const consumer = kafka.consumer({ groupId: topic });
      await consumer.subscribe({ topic, fromBeginning: true });
      await consumer.run({ eachBatch: async ({ batch }) => batch.messages.forEach((message) => take(JSON.parse(message.value))) });
    },
  };
}

const { send, read } = await (side === 'ours' ? ours() : peer());
const record = (id) => ({ key: `customer-${id % 1000}`, value: { id, item: 'a box of green tea', total: 12.5, note: 'x'.repeat(32) } });
await send([record(0)]);
let begun = performance.now();
for (let first = 0; first < count; first += PART) {
  await send(Array.from({ length: Math.min(PART, count - first) }, (_, index) => record(first + index)));
}
console.log((1_000 * count) / (performance.now() - begun));

let seen = 0;
let sum = 0;
await read(({ id }) => {
  if (seen === 0) begun = performance.now();
  sum += id;
  if (++seen <= count) return;
  assert.equal(sum, (count * (count - 1)) / 2);
  console.log((1_000 * count) / (performance.now() - begun));
  process.exit();
});
