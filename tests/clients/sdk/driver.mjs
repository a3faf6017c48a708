// The TypeScript client in the conformance script, tests/suite/sdk/conformance.rs, which describes its lines.
// Usage: node driver.mjs NAME SERVERS DIRECT_SERVERS KEY

import { setTimeout as sleep } from 'node:timers/promises';
import { Tidegate } from 'tidegate';

const [name, servers, direct, key] = process.argv.slice(2);
const backend = new Tidegate(direct, { token: key });
const token = async () => (await backend.api.createToken({ body: { expires_in_ms: 3_000 } })).token;
const tg = new Tidegate(servers, { token });
const say = (...words) => console.log(words.join(' '));

const path = { topic: name };
const wrongUses = {
  'missing-topic': () => tg.produce('missing', 1),
  'large-record': () => tg.produce(name, 'x'.repeat(2_000_000)),
  'invalid-filter': () => tg.consume(name, { group: `${name}-invalid`, filter: 'value >' }).next(),
  'missing-queue': () => tg.work('missing', say).done,
  'wrong-token': () => new Tidegate(servers, { token: 'tg_wrong' }).api.getTopic({ path }),
  'no-server': () => new Tidegate('127.0.0.1:9', { timeoutMs: 1_000 }).api.getTopic({ path }),
};
for (const [what, use] of Object.entries(wrongUses)) await use().catch((error) => say('refused', what, error.code));

async function consume() {
  for await (const record of tg.consume(name, { group: `${name}-group` })) say('consumed', record.value.n);
}

async function follow() {
  for await (const record of new Tidegate(direct, { token }).follow(name, { start: 'earliest' })) say('followed', record.value.n);
}

async function copy() {
  for await (const batch of tg.batches(name, { group: `${name}-copier` })) {
    await tg.transaction(batch, (transaction) => {
      for (const { value, key } of batch.records) transaction.produce(`${name}-copy`, value, { key });
    });
  }
}

async function produce() {
  let count = 0;
  for (process.stdin.resume(); !process.stdin.readableEnded; count++) {
    tg.produce(name, { n: count }, { key: String(count % 7) });
    await sleep(50);
  }
  await tg.flush();
  say('produced', count);
}

const worker = tg.work(`${name}-queue`, (job) => say('worked', job.value.n), { concurrency: 16 });
await Promise.all([consume(), follow(), worker.done, copy(), produce()]);
