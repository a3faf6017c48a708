// The conformance script of the live client. run.mjs runs it unchanged in Node and in a browser.

import { LiveClient, ProblemError, SocketError } from '../src/index.js';
import { tokens } from './tokens.js';
import { type Cases, control, equal, fails, Fixture, next, numbered, range, type Setup, take, values } from './tools.js';
import { overHttp, rules } from './http.js';
import { keys } from './keys.js';
import { lifecycle, processes } from './lifecycle.js';
import { queues } from './queues.js';
import { transactions } from './transactions.js';

const CASE_MS = 30_000;
const from = { at: 'earliest' } as const;
const overloaded = { code: 'overloaded', detail: 'made up', retryable: true };
const joining = (topic: string) => ({ topics: [topic], offset_reset: 'earliest', max_records: 1 });

const reading: Cases = {
  async 'the defaults work, and close ends a waiting loop'({ setup, topic }) {
    const client = new LiveClient(`${setup.url}/`);
    const feed = await client.subscribe(topic);
    await next(feed, 'caught_up');
    await client.produce(topic, [{ value: 'é😀' }]);
    equal(values(await take(feed, 1)), ['é😀']);
    const waiting = feed[Symbol.asyncIterator]().next();
    await client.close();
    equal((await waiting).done, true);
    await fails(client.subscribe(topic), 'closed');
  },

  async 'credit returns only as the program consumes, and others on the socket go on'({ client, tap, topic, write }) {
    await write(numbered(0, 600));
    const slow = await client.subscribe(topic, { from, credit: { records: 4 }, max_records: 2 });
    await take(slow, 4);
    await tap.until(() => tap.records >= 6);
    equal(values(await take(await client.subscribe(topic, { from, credit: { bytes: 2_000 } }), 600)), range(0, 600));
    equal([tap.records, tap.sockets.length], [606, 1]);
    equal(values(await take(slow, 20)), range(4, 24));
  },

  async 'a record above the whole credit arrives'({ client, topic, write }) {
    await write([{ value: 1 }, { value: 'x'.repeat(5_000) }, { value: 2 }]);
    equal(values(await take(await client.subscribe(topic, { from, credit: { bytes: 100 } }), 3)), [1, 'x'.repeat(5_000), 2]);
  },

  async 'break unsubscribes'({ client, topic }) {
    // A socket takes 100 subscriptions.
    for (const _ of range(0, 101)) for await (const _ of await client.subscribe(topic)) break;
  },

  async 'resume: a cut before the first item at latest'({ client, tap, topic, write, cut }) {
    await write(numbered(0, 3));
    tap.onReceive = (frame) => frame.op !== 'caught_up';
    const feed = await client.subscribe(topic);
    await cut();
    await write(numbered(3, 6));
    equal(values(await take(feed, 3)), range(3, 6));
  },

  async 'resume: a cut with buffered frames, and a stored cursor'({ client, tap, topic, write, cut }) {
    await write(numbered(0, 40));
    const feed = await client.subscribe(topic, { from, credit: { records: 10 }, max_records: 2 });
    await take(feed, 2);
    await tap.until(() => tap.records >= 10);
    const { cursor } = feed;
    await cut();
    equal(values(await take(feed, 38)), range(2, 40));
    equal(values(await take(await client.subscribe(topic, { from: { cursor } }), 38)), range(2, 40));
  },

  async 'resume: a retryable problem, and too many items that take no credit'({ client, tap, topic, write }) {
    const feed = await client.subscribe(topic);
    tap.inject({ op: 'error', sub: (await next(feed, 'caught_up')).sub, problem: overloaded });
    const item = await next(feed, 'caught_up');
    tap.inject({ op: 'of_a_later_release', sub: item.sub });
    for (const _ of range(0, 2_000)) tap.inject(item);
    equal(tap.sent.at(-1), { op: 'unsubscribe', sub: item.sub });
    await write(numbered(0, 2));
    equal(values(await take(feed, 2)), [0, 1]);
  },

  async 'deleted records are one gap'({ client, topic, write, http, cut }) {
    const feed = await client.subscribe(topic);
    await cut();
    await write(numbered(0, 10));
    await http('POST', `topics/${topic}/partitions/0/trim`, { before_offset: 7 });
    const gap = await next(feed, 'gap');
    equal([gap.from, gap.to, gap.reason, values(await take(feed, 3))], [0, 7, 'retention', [7, 8, 9]]);
  },

  async 'a filter reports its last progress when no more records come'({ client, topic, write }) {
    const feed = await client.subscribe(topic, { filter: 'value >= 98' });
    await next(feed, 'caught_up');
    await write(numbered(0, 50));
    equal((await next(feed, 'progress')).scanned_records, 50);
  },

  async 'buffered progress is one item, and a filter holds after a cut'({ client, tap, topic, write, cut }) {
    const feed = await client.subscribe(topic, { filter: 'value >= 98' });
    await next(feed, 'caught_up');
    while (tap.count('records') < 2) await write([{ value: 0 }]);
    equal((await next(feed, 'progress')).scanned_records, tap.received.reduce((sum, frame) => sum + (frame.scanned_records ?? 0), 0));
    await cut();
    await write(numbered(50, 100));
    equal(values(await take(feed, 2)), [98, 99]);
  },

  async 'state has the latest value of each key, then new records'({ client, topic, write }) {
    await write(range(0, 30).map((value) => ({ key: `k${value % 3}`, value })));
    const feed = await client.subscribe(topic, { from: { at: 'state' } });
    equal(values(await take(feed, 3)), [27, 28, 29]);
    await next(feed, 'caught_up');
    await write([{ value: 30 }]);
    equal(values(await take(feed, 1)), [30]);
  },

  async 'omitted records are fetched whole, unless they are deleted or that is off'({ client, topic, write, connect, http }) {
    const large = { key: 'k', headers: [{ name: 'h', value: 'v' }], value: 'x'.repeat(500_000) };
    await write([{ value: 0 }, large, { value: 2 }]);
    const second = async (client: LiveClient) => (await take(await client.subscribe(topic, { from }), 3))[1]!;
    let calls = 0;
    const failsOnce = connect({ fetch: (url, init) => (calls++ ? fetch(url, init) : Promise.reject(new TypeError('made up'))) });
    for (const reader of [client, failsOnce.client, connect({ fetchOmitted: false, maxMessageBytes: 1 << 20 }).client]) {
      const { key, headers, value, omitted } = await second(reader);
      equal({ key, headers, value, omitted }, large);
    }
    const trim = () => http('POST', `topics/${topic}/partitions/0/trim`, { before_offset: 2 });
    const late = connect({ fetch: (url) => trim().then(() => fetch(url)) });
    for (const tap of [connect({ fetchOmitted: false }), late]) equal('omitted' in (await second(tap.client)), true);
  },

  async 'a custom parser keeps large numbers'({ topic, connect }) {
    const { client } = connect({
      parse: (text) => JSON.parse(text.replace(/":(\d+)/g, '":"$1"')),
      stringify: (records) => JSON.stringify(records).replace(/"(\d+)"/g, '$1'),
    });
    const written = [{ n: '9007199254740993' }, { n: '9007199254740995', omitted: 'x'.repeat(40_000) }];
    await client.produce(topic, written.map((value) => ({ value })));
    const records = await take(await client.subscribe(topic, { from }), 2);
    equal([values(records), records.map((it) => it.offset)], [written, [0, 1]]);
  },

  async 'seek moves only what it names, and a refused one nothing'({ client, tap, topic, write, cut }) {
    await Promise.all([write(numbered(0, 5)), write(numbered(5, 8), 1)]);
    const feed = await client.subscribe(topic, { from });
    await tap.until(() => tap.records >= 8);
    await fails(feed.seek({ offset: 99 }), 'offset-out-of-range');
    await feed.seek({ offsets: [{ partition: 0, offset: 3 }] });
    await cut();
    equal(values(await take(feed, 5)).sort(), range(3, 8));
    const [again] = await Promise.all([take(feed, 8), feed.seek(from)]);
    equal(values(again).sort(), range(0, 8));
  },

  async 'pause holds over a cut'({ client, tap, topic, write, cut }) {
    const feed = await client.subscribe(topic);
    await feed.pause();
    const taken = take(feed, 3);
    await write(numbered(0, 3));
    await tap.roundTrips();
    await cut();
    await take(await client.subscribe(topic, { from }), 3);
    await tap.roundTrips();
    equal(tap.records, 3);
    await feed.resume();
    equal(values(await taken), range(0, 3));
  },
};

const sockets: Cases = {
  async 'the watchdog pings, and replaces a silent socket'({ topic, write, connect }) {
    const tap = connect({ silenceMs: 600 });
    const taken = take(await tap.client.subscribe(topic), 2);
    await tap.until(() => tap.count('pong'));
    const before = tap.sockets.length;
    tap.onReceive = () => tap.sockets.length > before;
    await write(numbered(0, 2));
    equal(values(await taken), [0, 1]);
  },

  async 'close codes decide whether a socket follows'({ topic, connect }) {
    const check = async (code: number, leastMs?: number) => {
      const { client, sockets } = connect();
      const feed = await client.subscribe(topic);
      await next(feed, 'caught_up');
      const closedAt = performance.now();
      sockets[0]?.onclose?.({ code, reason: 'made up' });
      await (leastMs === undefined ? fails(next(feed, 'caught_up'), 'socket-closed') : next(feed, 'caught_up'));
      equal([code, sockets.length, performance.now() - closedAt >= (leastMs ?? 0)], [code, leastMs === undefined ? 1 : 2, true]);
    };
    await Promise.all([check(1013, 1_000), check(1012, 0), check(4408, 0), check(1002), check(1007), check(1009)]);
  },

  async 'problems are typed, and only a broken frame ends the client'({ client, tap, topic, http }) {
    const missing = await fails(client.produce('missing', [{ value: 1 }]), 'topic-not-found');
    equal(missing instanceof ProblemError && missing.problem.status, 404);
    await fails(client.produce(topic, [{ text: '€'.repeat(1_500_000) }]), 'frame-too-large');
    const feed = await client.subscribe(topic);
    await http('DELETE', `topics/${topic}`);
    await tap.until(() => tap.retries.length);
    await fails(take(feed, 1), 'topic-not-found');
    equal([(tap.retries[0] as SocketError).closeCode, tap.sockets.length], [4410, 1]);
    const broken = await fails(client.subscribe(topic, { max_records: -1 }), 'socket-closed');
    equal([broken instanceof SocketError && broken.closeCode, broken.cause instanceof ProblemError], [4400, true]);
    await fails(client.subscribe(topic), 'socket-closed');
  },

  async 'cuts, kill -9 and SIGTERM while records flow: each once and in order'({ client, tap, topic, cut, restart, stored }) {
    const faults = [cut, cut, () => restart('SIGKILL'), cut, cut, () => restart('SIGTERM'), cut, cut];
    const all = range(0, faults.length * 100);
    const small = { credit: { records: 7 }, max_records: 3 };
    const feeds = [await client.subscribe(topic, small), await client.join(topic, { ...joining(topic), ...small })];
    const write = async () => {
      for (const [round, fault] of faults.entries()) {
        const calls = range(round * 20, round * 20 + 20).map((n) => client.produce(topic, numbered(n * 5, n * 5 + 5), { partition: 0 }));
        await calls[round];
        await fault();
        equal((await Promise.all(calls)).flatMap((it) => it.results.map((at) => at.offset)), range(round * 100, round * 100 + 100));
      }
    };
    await Promise.all([write(), ...feeds.map(async (feed) => equal(values(await take(feed, all.length)), all))]);
    equal(await stored(), all);
    equal([tap.count('reconnect') > 0, tap.retries.some((it) => it instanceof SocketError && it.closeCode === 1012)], [true, true]);
  },
};

const producing: Cases = {
  async 'produce: an answer that is lost before kill -9 writes nothing twice'({ client, tap, topic, restart, stored }) {
    tap.onReceive = (frame) => frame.op !== 'produced' || tap.sockets.length > 1;
    const call = client.produce(topic, numbered(0, 3), { partition: 0 });
    await tap.until(() => tap.count('produced'));
    await restart('SIGKILL');
    equal([(await call).duplicate, await stored()], [true, [0, 1, 2]]);
  },

  async 'produce: a refused request is not overtaken'({ client, tap, topic, stored }) {
    tap.onSend = ({ op, id }) => {
      if (op !== 'produce') return true;
      tap.onSend = () => true;
      queueMicrotask(() => tap.inject({ op: 'error', id, problem: overloaded }));
      return false;
    };
    await Promise.all(range(0, 5).map((value) => client.produce(topic, [{ value }], { partition: 0 })));
    equal(await stored(), range(0, 5));
  },

  async 'produce: in_flight is kept, and results in several frames are joined'({ client, tap, topic }) {
    const { results } = await client.produce(topic, numbered(0, 3_000));
    equal([tap.count('produced') > 1, results.map((it) => it.offset)], [true, range(0, 3_000)]);
    let [sent, most] = [tap.count('produced'), 0];
    tap.onSend = ({ op }) => {
      if (op === 'produce') most = Math.max(most, ++sent - tap.count('produced'));
      return true;
    };
    await Promise.all(range(0, 600).map((value) => client.produce(topic, [{ value }], { ordered: false })));
    equal([most, tap.count('error')], [tap.received[0]?.limits.in_flight, 0]);
  },

  async 'produce: the queue and the time are limited'({ topic, connect }) {
    const tap = connect({ produceQueue: { requests: 2, bytes: 100 }, timeoutMs: 100 });
    tap.onReceive = () => false;
    const produce = (text: string, code: string) => fails(tap.client.produce(topic, [{ text }]), code);
    await produce('x'.repeat(100), 'queue-full');
    await Promise.all([produce('a', 'timeout'), produce('b', 'timeout'), produce('c', 'queue-full')]);
    await fails(tap.client.subscribe(topic), 'timeout');
    await Promise.all([produce('d', 'closed'), tap.client.close()]);
  },
};

const groups: Cases = {
  async 'group: only processed items are committed, and break leaves'({ client, topic, write, committed, http }) {
    await write(numbered(0, 10));
    for await (const item of await client.join(topic, joining(topic))) if (item.op === 'records' && item.next_offset === 5) break;
    equal([await committed(), (await http('GET', `groups/${topic}`)).members], [4, []]);
  },

  async 'group: manual ack, also over cuts'({ client, tap, topic, write, committed, cut }) {
    await write(numbered(0, 10));
    const member = await client.join(topic, { ...joining(topic), ack: 'manual' });
    const [first, second, third] = [await next(member, 'records'), await next(member, 'records'), await next(member, 'records')];
    equal([await committed(), await member.ack(second), await member.ack(first), await committed()], [0, true, true, 2]);
    await cut();
    const again = await next(member, 'records');
    equal([values(again.records), await member.ack(third)], [[2], false]);
    await cut();
    equal([await member.ack(again), await committed()], [true, 3]);
    tap.breakAt('acked');
    equal([await member.ack(await next(member, 'records')), await committed()], [true, 4]);
  },

  async 'group: a member continues if the answers to its joins are lost'({ client, tap, topic, write, cut }) {
    await write(numbered(0, 10));
    tap.breakAt('ok');
    const member = await client.join(topic, { ...joining(topic), instance_id: 'i' });
    await take(member, 3);
    await cut();
    tap.breakAt('assign');
    equal(values(await take(member, 7)), range(3, 10));
  },

  async 'group: a second member gets a partition, also over a cut'({ client, topic, write, connect, cut }) {
    const first = await client.join(topic, joining(topic));
    await Promise.all([write([{ value: 0 }]), write([{ value: 1 }], 1), take(first, 2)]);
    const second = await connect().client.join(topic, joining(topic));
    equal((await next(first, 'assign')).revoke.length, 1);
    await cut();
    await Promise.all([write([{ value: 2 }]), write([{ value: 3 }], 1)]);
    equal(values((await Promise.all([take(first, 1), take(second, 1)])).flat()).sort(), [2, 3]);
  },

  async 'group: a removed member joins again, and a replaced one ends'({ client, tap, topic, write, connect, http, cut }) {
    const member = await client.join(topic, joining(topic));
    for (const isConnected of [true, false]) {
      await member.ack(await next(member, 'caught_up'));
      if (!isConnected) await cut();
      await http('DELETE', `groups/${topic}/members/${member.id}`);
      // A waiting heartbeat may first revoke all partitions.
      while ((await next(member, 'assign')).add.length < 2) continue;
    }
    equal(tap.retries.filter((it) => it.code === 'unknown-member').length, 2);
    await write([{ value: 0 }]);
    equal(values(await take(member, 1)), [0]);
    await connect().client.join(topic, { ...joining(topic), member_id: member.id });
    await fails(take(member, 1), 'fenced-member-epoch');
  },
};

const pages: Cases = {
  async 'page: EventSource continues over restarts'({ setup, topic, write, restart }) {
    const source = new EventSource(`${setup.url}/v1/topics/${topic}/stream`);
    const got: unknown[] = [];
    source.onmessage = (event) => got.push(...values(JSON.parse(event.data).records ?? []));
    const message = () => new Promise((resolve) => source.addEventListener('message', resolve, { once: true }));
    await message();
    for (const [round, signal] of (['SIGTERM', 'SIGKILL'] as const).entries()) {
      await restart(signal);
      await write(numbered(round * 5, round * 5 + 5));
      while (got.length < round * 5 + 5) await message();
    }
    source.close();
    equal(got, range(0, 10));
  },

  async 'page: a foreign origin gets no socket'({ setup }) {
    const outcome = (origin: string) =>
      new Promise((resolve) => {
        addEventListener('message', (event) => resolve(event.data), { once: true });
        document.body.append(Object.assign(document.createElement('iframe'), { src: `${origin}/probe` }));
      });
    equal([await outcome(setup.origin), await outcome(setup.foreignOrigin)], ['open', 'error']);
  },
};

/** Runs in an iframe, and tells the page whether a socket opens. */
export function probe({ url }: Setup): void {
  const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`);
  socket.onopen = socket.onerror = (event) => parent.postMessage(event.type, '*');
}

export async function main(setup: Setup): Promise<void> {
  const isPage = 'document' in globalThis;
  if (isPage) {
    // Node ends by itself in these cases.
    addEventListener('error', (event) => control(setup, 'end', `uncaught: ${event.message}`));
    addEventListener('unhandledrejection', (event) => control(setup, 'end', `unhandled: ${event.reason}`));
  }
  const guarded = { ...tokens, ...rules };
  const common = { ...reading, ...groups, ...sockets, ...producing, ...transactions, ...queues, ...overHttp, ...keys, ...guarded };
  const all = Object.entries({ ...common, ...lifecycle, ...(isPage ? pages : processes) });
  const cases = all.filter(([name]) => name.includes(setup.only));
  let passed = 0;
  for (const [index, [name, run]] of cases.entries()) {
    const fixture = new Fixture(name in guarded ? { ...setup, ...setup.guarded } : setup, `case-${index}`);
    const began = Date.now();
    try {
      await fixture.http('PUT', `topics/${fixture.topic}`, { partitions: 2 });
      await Promise.race([run(fixture), new Promise((_, reject) => setTimeout(reject, CASE_MS, new Error('no end in time')))]);
      await control(setup, 'say', `ok ${name} (${Date.now() - began} ms)`);
      passed++;
    } catch (error) {
      const last = (frames: unknown[]) => frames.slice(-6).map((frame) => `\n  ${JSON.stringify(frame).slice(0, 400)}`).join('');
      const { sent, received } = fixture.tap;
      await control(setup, 'say', `FAILED ${name}: ${(error as Error).stack}\nsent:${last(sent)}\nreceived:${last(received)}`);
    }
    await Promise.all(fixture.taps.map((tap) => tap.client.close()));
  }
  await control(setup, 'say', `${passed} of ${cases.length} cases passed`);
  await control(setup, 'end', passed > 0 && passed === cases.length ? '' : 'the script has failed');
}
