// The protocol's published clients, with their default settings. Each writes numbered messages from before a leader is
// killed until well after it, and has a live reader. It returns their number, or throws if one is missing or repeated.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { createDurableChatTransport, toDurableStreamResponse } from '@durable-streams/aisdk-transport';
import { DurableStream, IdempotentProducer, stream } from '@durable-streams/client';
import { YjsProvider } from '@durable-streams/y-durable-streams';
import { YjsServer } from '@durable-streams/y-durable-streams/server';
import * as Y from 'yjs';

const BEFORE_KILL = 20;
const AFTER_KILL = 400;
const PAUSE_MS = 10;

export async function until(what, probe) {
  for (const end = Date.now() + 120_000; !(await probe()); await sleep(50)) {
    assert(Date.now() < end, `waited in vain: ${what}`);
  }
}

/** Yields 0, 1, 2 and so on at a model's pace. `sent.length` is their number afterwards. */
async function* numbers({ begun, killed }, sent) {
  let end = Infinity;
  killed.then(() => (end = sent.length + AFTER_KILL));
  while (sent.length < end) {
    if (sent.length === BEFORE_KILL) begun();
    yield sent.push(sent.length) - 1;
    await sleep(PAUSE_MS);
  }
}

async function collect(items) {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

async function typescript(context) {
  const url = `${context.url}/v1/stream/${context.name}`;
  const handle = await DurableStream.create({ url, contentType: 'application/json' });
  const live = ['sse', 'long-poll'].map(async (live) => collect((await stream({ url, live, json: true })).jsonStream()));

  const errors = [];
  const sent = [];
  const producer = new IdempotentProducer(handle, 'writer', { onError: (error) => errors.push(error) });
  for await (const number of numbers(context, sent)) producer.append(JSON.stringify(number));
  await producer.close();

  assert.deepEqual(errors, []);
  assert.deepEqual(await Promise.all(live), [sent, sent]);
  return sent.length;
}

async function python({ url, name, begun, killed }) {
  const child = spawn('venv/bin/python', ['client.py', `${url}/v1/stream/${name}`], { stdio: ['pipe', 'pipe', 'inherit'] });
  const exit = once(child, 'exit');
  killed.then(() => child.stdin.end());

  let count;
  for await (const line of createInterface(child.stdout)) line === 'begun' ? begun() : (count = Number(line));
  assert.deepEqual(await exit, [0, null]);
  return count;
}

async function aiSdk(context) {
  const sent = [];
  async function* source() {
    for await (const number of numbers(context, sent)) yield { type: 'text-delta', id: 'answer', delta: ` ${number}` };
  }

  // This function stands for the application's two routes.
  const writeUrl = `${context.url}/v1/stream/${context.name}`;
  const fetchClient = async (_, { method }) =>
    method === 'POST' ? toDurableStreamResponse({ source: source(), stream: { writeUrl } }) : Response.json({ streamUrl: writeUrl });
  const transport = createDurableChatTransport({ api: 'http://127.0.0.1/api/chat', fetchClient });

  const first = await transport.sendMessages({ trigger: 'submit-message', chatId: 'chat', messages: [] });
  const reloaded = await transport.reconnectToStream({ chatId: 'chat' });
  for (const chunks of await Promise.all([first, reloaded].map(collect))) {
    assert.equal(chunks.map((chunk) => chunk.delta).join(''), sent.map((number) => ` ${number}`).join(''));
  }
  return sent.length;
}

async function yjs(context) {
  // A low threshold makes the server write snapshots, and give their offsets to later readers.
  const server = new YjsServer({ port: 0, host: '127.0.0.1', dsServerUrl: context.url, compactionThreshold: 3_000 });
  const baseUrl = `${await server.start()}/v1/yjs/check`;
  const errors = [];
  const open = async () => {
    const provider = new YjsProvider({ doc: new Y.Doc(), baseUrl, docId: context.name });
    provider.on('error', (error) => errors.push(error));
    await until('a document is synced', () => provider.synced);
    return provider;
  };
  const [writer, reader] = [await open(), await open()];

  const sent = [];
  for await (const number of numbers(context, sent)) writer.doc.getArray('numbers').push([number]);
  const has = ({ doc }) => doc.getArray('numbers').length >= sent.length;
  await until('the live document is complete', () => has(reader));
  const late = await open();
  await until('a new document is complete', () => has(late));

  for (const provider of [reader, late]) assert.deepEqual(provider.doc.getArray('numbers').toArray(), sent);
  assert.deepEqual(errors, []);
  [writer, reader, late].forEach((provider) => provider.destroy());
  return sent.length;
}

export const CLIENTS = {
  'TypeScript, IdempotentProducer': typescript,
  'Python, plain appends': python,
  'AI SDK transport': aiSdk,
  'Yjs server': yjs,
};
