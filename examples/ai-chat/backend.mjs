// Serves the page, mints its tokens, and writes each answer to a stream. No answer is read through here.
// Usage: node backend.mjs PORT NODES KEY_FILE

import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { DurableStream, IdempotentProducer } from '@durable-streams/client';
import { answer } from './model.mjs';
import { throughAnyNode } from './nodes.mjs';

const DAY_SECONDS = 86_400;
const QUESTION_LENGTH_MAX = 2_000;
const [port, nodeList, keyFile] = process.argv.slice(2);
const nodes = nodeList.split(',');
const anyNode = throughAnyNode(nodes);
const headers = { authorization: `Bearer ${readFileSync(keyFile, 'utf8').trim()}` };

const page = readFileSync('index.html', 'utf8').replace('$NODES', nodeList);
const scripts = new Map([
  ['/page.mjs', readFileSync('page.mjs')],
  ['/nodes.mjs', readFileSync('nodes.mjs')],
  ['/client.mjs', readFileSync('node_modules/@durable-streams/client/dist/index.js')],
]);

/** Creates a stream unless it exists, and returns a producer with which each piece is written exactly once. */
async function producerOf(name, contentType) {
  const url = `${nodes[0]}/v1/stream/${name}`;
  const stream = await DurableStream.create({ url, contentType, ttlSeconds: DAY_SECONDS, headers, fetch: anyNode });
  return new IdempotentProducer(stream, randomUUID(), { fetch: anyNode, onError: console.error });
}

/** The token can read only the streams whose names start with the user's. */
async function mintToken(user) {
  await producerOf(`${user}/questions`, 'application/json');
  const scope = { actions: ['read'], topics: [{ name: 'streams' }], keys: [{ prefix: `${user}/` }] };
  const response = await anyNode(`${nodes[0]}/v1/security/tokens`, { method: 'POST', headers, body: JSON.stringify({ scope }) });
  if (!response.ok) throw new Error(await response.text());
  return (await response.json()).token;
}

async function writeAnswer(producer, question) {
  try {
    for await (const piece of answer(question)) producer.append(piece);
  } catch (error) {
    producer.append(`\n(${error.message})`);
  }
  await producer.close();
}

/** The answer is written whether or not a page is open. */
async function ask(user, question) {
  const name = `${user}/answers/${randomUUID()}`;
  writeAnswer(await producerOf(name, 'text/plain'), question).catch(console.error);

  const questions = await producerOf(`${user}/questions`, 'application/json');
  questions.append(JSON.stringify({ question, answer: name }));
  await questions.flush();
  return '';
}

async function respond(request) {
  // A real backend takes the user from its login.
  const [, action, user] = request.url.match(/^\/(token|ask)\/([A-Za-z0-9]{1,20})$/) ?? [];
  if (request.method === 'GET') return scripts.has(request.url) ? ['text/javascript', scripts.get(request.url)] : ['text/html', page];
  if (action === 'token') return ['text/plain', await mintToken(user)];
  if (action === 'ask') return ['text/plain', await ask(user, (await text(request)).slice(0, QUESTION_LENGTH_MAX))];
  throw new Error('A name has 1 to 20 letters or digits.');
}

createServer((request, response) =>
  respond(request).then(
    ([type, body]) => response.writeHead(200, { 'content-type': `${type}; charset=utf-8` }).end(body),
    (error) => response.writeHead(500, { 'content-type': 'text/plain' }).end(error.message),
  ),
).listen(port, '127.0.0.1');
