// Drives the Node.js client that the argument names. drivers.py describes the commands.
import { Console } from "node:console";
import { createInterface } from "node:readline";
import { PassThrough } from "node:stream";
import { zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { Consumer, Producer, compatibilityPartitioner } from "@platformatic/kafka";
import kafkajs from "kafkajs";
import snappy from "kafkajs-snappy";

// Standard output is for the answers.
globalThis.console = new Console(process.stderr);

const { CompressionCodecs, CompressionTypes, Kafka } = kafkajs;
const codecs = { gzip: CompressionTypes.GZIP, snappy: CompressionTypes.Snappy, zstd: CompressionTypes.ZSTD };
CompressionCodecs[codecs.snappy] = snappy;
CompressionCodecs[codecs.zstd] = () => ({
  compress: async (records) => zstdCompressSync(records.buffer),
  decompress: async (records) => zstdDecompressSync(records),
});

const decode = (text) => (text === null ? null : Buffer.from(text, "base64"));
const encode = (data) => data?.toString("base64") ?? null;
const received = ({ offset, timestamp, key, value }, headers) => ({
  offset: Number(offset),
  timestamp: Number(timestamp),
  key: encode(key),
  value: encode(value),
  headers: headers.map(([name, data]) => ({ name: String(name), value: encode(data) })),
});

class Kafkajs {
  open({ servers, login }) {
    const sasl = login && {
      mechanism: login.mechanism.toLowerCase(),
      username: login.user,
      password: login.secret,
      oauthBearerProvider: async () => ({ value: login.secret }),
    };
    return new Kafka({ brokers: servers, sasl });
  }

  async write(command) {
    if (!this.producer) {
      this.producer = this.open(command).producer();
      await this.producer.connect();
    }
    const messages = command.records.map(({ key, value, timestamp, headers }) => ({
      key: decode(key),
      value: decode(value),
      timestamp: String(timestamp),
      headers: Object.fromEntries(headers.map((header) => [header.name, decode(header.value)])),
    }));
    await this.producer.send({ topic: command.topic, messages, compression: codecs[command.codec] });
  }

  async next(command) {
    if (!this.consumer) {
      const inbox = new PassThrough({ objectMode: true });
      this.messages = inbox.iterator();
      this.consumer = this.open(command).consumer({ groupId: command.group });
      await this.consumer.connect();
      await this.consumer.subscribe({ topic: command.topic, fromBeginning: true });
      await this.consumer.run({ eachMessage: async ({ message }) => inbox.write(message) });
    }
    const { value: message } = await this.messages.next();
    return received(message, Object.entries(message.headers));
  }

  async close() {
    await this.producer?.disconnect();
    await this.consumer?.disconnect();
  }
}

class Platformatic {
  settings({ servers, login, codec, murmur }) {
    const settings = { clientId: "platformatic", bootstrapBrokers: servers };
    if (login?.mechanism === "OAUTHBEARER") settings.sasl = { mechanism: login.mechanism, token: login.secret };
    else if (login) settings.sasl = { mechanism: login.mechanism, username: login.user, password: login.secret };
    if (codec) settings.compression = codec;
    if (murmur) settings.partitioner = compatibilityPartitioner;
    return settings;
  }

  async write(command) {
    this.producer ??= new Producer(this.settings(command));
    const messages = command.records.map(({ key, value, timestamp, headers }) => ({
      topic: command.topic,
      key: decode(key) ?? undefined,
      value: decode(value) ?? undefined,
      timestamp: BigInt(timestamp),
      headers: new Map(headers.map((header) => [Buffer.from(header.name), decode(header.value)])),
    }));
    await this.producer.send({ messages });
  }

  async next(command) {
    if (!this.consumer) {
      this.consumer = new Consumer({ ...this.settings(command), groupId: command.group });
      const start = { mode: "committed", fallbackMode: "earliest" };
      this.messages = (await this.consumer.consume({ topics: [command.topic], ...start })).iterator();
    }
    const { value: message } = await this.messages.next();
    return received(message, [...message.headers]);
  }

  async close() {
    await this.producer?.close();
    await this.messages?.return();
    await this.consumer?.close(true);
  }
}

const Client = { kafkajs: Kafkajs, platformatic: Platformatic }[process.argv[2]];
let client = new Client();
for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  const answer = { records: [] };
  try {
    if (command.action === "write") await client.write(command);
    else if (command.action === "read") {
      while (answer.records.length < command.count) answer.records.push(await client.next(command));
    } else {
      await client.close();
      client = new Client();
    }
  } catch (error) {
    console.dir(error, { depth: 5 });
    answer.error = String(error);
  }
  process.stdout.write(`${JSON.stringify(answer)}\n`);
}
process.exit();
