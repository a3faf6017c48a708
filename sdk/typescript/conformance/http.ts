// The cases of the client over HTTP, and of tokens with rules for records.

import { LiveClient, type Options, RetryAfter, Tidegate } from '../src/index.js';
import { all, type Cases, equal, fails, type Fixture, next, range, values } from './tools.js';

const client = ({ setup }: Fixture, options?: Options) => new Tidegate(setup.url, options);
const stored = async (tg: Tidegate, topic: string) => values(await all(tg.follow(topic, { start: 'earliest', idleTimeoutMs: 0 })));

/** A client whose topic has the numbers below `count` in one partition. */
async function filled(fixture: Fixture, count: number) {
  const { topic } = fixture;
  const tg = client(fixture);
  for (const number of range(0, count)) tg.produce(topic, number, { partition: 0 });
  await tg.flush();
  return { tg, topic, options: { group: topic, idleTimeoutMs: 0 } };
}

export const overHttp: Cases = {
  async 'http: values come back'(fixture) {
    const { tg, topic, options } = await filled(fixture, 0);
    const sent = [{ text: 'a\u2028b' }, 'text', new Uint8Array([0, 255]), null, 'x'.repeat(900_000)];
    const headers = { a: 'b', c: new Uint8Array([254]), d: null };
    const results = await Promise.all(sent.map((value) => tg.produce(topic, value, { key: new Uint8Array([255]), headers })));
    equal(results.map((result) => result.offset), range(0, 5));
    equal(await stored(tg, topic), sent);
    const [first] = await all(tg.consume(topic, options));
    equal([first?.key, first?.headers], [new Uint8Array([255]), headers]);
  },

  async 'http: a filter also applies after a cursor'(fixture) {
    const { tg, topic } = await filled(fixture, 2);
    const options = { filter: 'value in [1, 3]', idleTimeoutMs: 0 };
    const [first] = await all(tg.follow(topic, { ...options, start: 'earliest' }));
    for (const number of [2, 3]) await tg.produce(topic, number, { partition: 0 });
    equal(values(await all(tg.follow(topic, { ...options, cursor: first!.cursor }))), [3]);
  },

  async 'http: a follower selects its records'(fixture) {
    const { tg, topic } = await filled(fixture, 0);
    const home = (await tg.produce(topic, 0, { key: 'a', timestamp: 1_000 })).partition;
    await tg.produce(topic, 1, { key: 'a', timestamp: 2_000, partition: home === 0 ? 1 : 0 });
    await tg.produce(topic, 2, { key: 'b', timestamp: 3_000, partition: home });
    const follow = (options: Parameters<Tidegate['follow']>[1]) => all(tg.follow(topic, { ...options, idleTimeoutMs: 0 }));
    equal(values(await follow({ offset: 0, key: 'a' })).sort(), [0, 1]);
    equal(values(await follow({ timestamp: 2_000 })).sort(), [1, 2]);
    equal(values(await follow({ offset: 1, partitions: [home] })), [2]);

    const ofKey = { offset: 0, key: 'a', keyPartitionOnly: true };
    const first = await follow(ofKey);
    equal(values(first), [0]);
    await tg.produce(topic, 3, { key: 'b', partition: home });
    await tg.produce(topic, 4, { key: 'a' });
    equal(values(await follow({ ...ofKey, cursor: first[0]!.cursor })), [4]);
  },

  async 'http: a bad record fails alone, and its error is thrown once'(fixture) {
    const { tg, topic } = await filled(fixture, 0);
    for (const number of range(0, 5)) tg.produce(topic, number, { partition: number === 2 ? 7 : 0 });
    await fails(tg.flush(), 'partition-not-found');
    await fails(Promise.resolve(tg.produce('missing', 1)), 'topic-not-found');
    await tg.close();
    equal(await stored(tg, topic), [0, 1, 3, 4]);
  },

  async 'http: an awaited record hides no other error'(fixture) {
    const { tg } = await filled(fixture, 0);
    tg.produce('missing', 1);
    await fails(Promise.resolve(tg.produce('missing', 2)), 'topic-not-found');
    await fails(tg.flush(), 'topic-not-found');
  },

  async 'http: every call rejects an unknown option'(fixture) {
    const { tg, topic } = await filled(fixture, 0);
    const live = fixture.client;
    const unknown: any = { key_of: 'a' };
    const calls = [
      () => client(fixture, unknown),
      () => new LiveClient(fixture.setup.url, unknown),
      () => tg.produce(topic, 1, unknown),
      () => tg.follow(topic, { ...unknown, idleTimeoutMs: 0 }).next(),
      () => tg.consume(topic, { ...unknown, group: topic, idleTimeoutMs: 0 }).next(),
      () => tg.work(topic, () => {}, unknown).done,
      () => tg.transaction((transaction) => transaction.produce(topic, 1, unknown)),
      () => tg.keys.history(topic, 'a', unknown).next(),
      () => tg.keys.append(topic, 1, { ...unknown, key: 'a', expected_key_end: 0 }),
      () => tg.keys.delete(topic, 'a', unknown),
      () => tg.keys.list(topic, unknown).next(),
      () => tg.api.getTopic({ ...unknown, path: { topic } }),
      () => live.subscribe(topic, unknown),
      () => live.join(topic, { ...unknown, topics: [topic] }),
      () => live.work(topic, () => {}, unknown).done,
      () => live.produce(topic, [{ value: 1 }], unknown),
      () => live.execute({ ...unknown, produce: [{ topic, records: [{ value: 1 }] }] }),
      () => live.execute({ produce: [{ topic, records: [{ value: 1 }] }] }, unknown),
      () => live.begin(unknown),
      async () => (await live.begin()).step(unknown),
    ];
    const accepted = [];
    for (const call of calls) {
      const error = await (async () => void (await call()))().catch((error) => error);
      if (!(error instanceof TypeError && error.message.includes('key_of'))) accepted.push(String(call));
    }
    equal(accepted, []);

    // Only the node knows the parameters of a query.
    const refused = await tg.api.getTopic({ path: { topic }, query: unknown } as any).catch((error) => error);
    equal(refused.message?.includes('key_of'), true);
  },

  async 'http: a value that JSON would empty is refused'(fixture) {
    const { tg, topic } = await filled(fixture, 0);
    for (const value of [new ArrayBuffer(1), new Blob(['a']), new Map([[1, 2]]), Promise.resolve(1), NaN]) {
      equal(await (async () => void (await tg.produce(topic, value)))().catch((error) => error.name), 'TypeError');
    }
  },

  async 'http: a condition guards a partition'(fixture) {
    const { tg, topic } = await filled(fixture, 1);
    const write = (offset: number) =>
      tg.transaction((transaction) => {
        transaction.expect(topic, 0, offset);
        for (const value of [7, 8]) transaction.produce(topic, value, { partition: 0 });
      });
    await fails(write(0), 'offset-mismatch');
    await write(1);
    equal(await stored(tg, topic), [0, 7, 8]);
  },

  async 'http: a signal and close end a loop at once'(fixture) {
    const { tg, topic, options } = await filled(fixture, 3);
    const stop = new AbortController();
    const seen = [];
    for await (const _ of tg.follow(topic, { start: 'earliest', signal: stop.signal })) seen.push(stop.abort());
    for await (const _ of tg.consume(topic, options)) seen.push(await tg.close());
    equal(seen.length, 2);
  },

  async 'http: a late record of a transaction, and a worker without a name, are errors'(fixture) {
    const { tg, topic } = await filled(fixture, 0);
    const ended = await tg.transaction((transaction) => transaction);
    for (const call of [async () => ended.produce(topic, 1), () => tg.work('', () => {}).done]) {
      equal(await call().catch((error) => error.name), 'TypeError');
    }
  },

  async 'http: only handled records are committed'(fixture) {
    const { tg, topic, options } = await filled(fixture, 5);
    for await (const record of tg.consume(topic, options)) if (record.value === 2) break;
    equal(values(await all(tg.consume(topic, options))), [2, 3, 4]);
    const { lag_records, members } = await tg.api.getGroup({ path: { group: topic } });
    equal([lag_records, members], [0, []]);
  },

  async 'http: a record is not committed without its result'(fixture) {
    const { tg, topic, options } = await filled(fixture, 3);
    const copy = async () => {
      for await (const record of tg.consume(topic, options)) {
        if (record.value === 0) tg.produce('missing', 1);
        else await tg.flush();
      }
    };
    await fails(copy(), 'topic-not-found');
    equal(values(await all(tg.consume(topic, options))), [0, 1, 2]);
  },

  async 'http: a failed transaction gets its batch again'(fixture) {
    const { tg, topic, options } = await filled(fixture, 2);
    const targets = ['missing', topic];
    for await (const batch of tg.batches(topic, { ...options, filter: 'value < 2' })) {
      const committed = tg.transaction(batch, (transaction) => {
        transaction.produce(targets.shift()!, 9, { partition: 0 });
      });
      await committed.catch((error) => equal(error.code, 'topic-not-found'));
    }
    equal(await stored(tg, topic), [0, 1, 9]);
  },

  async 'http: a failed transaction can be tried again'(fixture) {
    const { tg, topic, options } = await filled(fixture, 1);
    for await (const batch of tg.batches(topic, { ...options, filter: 'value < 1' })) {
      await fails(tg.transaction(batch, (transaction) => transaction.produce('missing', 9)), 'topic-not-found');
      await tg.transaction(batch, (transaction) => transaction.produce(topic, 9, { partition: 0 }));
    }
    equal(await stored(tg, topic), [0, 9]);
  },

  async 'http: a slow acknowledgement does not shrink the batches'(fixture) {
    const { topic, options } = await filled(fixture, 50);
    const delayOf = (url: unknown) => (String(url).includes(`/topics/${topic}/records`) ? 1_100 : 0);
    const tg = client(fixture, { fetch: (url, init) => new Promise((go) => setTimeout(go, delayOf(url))).then(() => fetch(url, init)) });
    const sizes = [];
    for await (const batch of tg.batches(topic, options)) {
      if (sizes.push(batch.records.length) === 2) break;
      tg.produce(topic, 'result', { partition: 0 });
    }
    equal(sizes, [10, 40]);
  },

  async 'http: a member that vanishes with a batch has only its session'(fixture) {
    const { tg, topic } = await filled(fixture, 1);
    let isCut = false;
    const cut = client(fixture, { timeoutMs: 5_000, fetch: (url, init) => (isCut ? Promise.reject(new Error('cut')) : fetch(url, init)) });
    for await (const _ of cut.consume(topic, { group: topic, session_timeout_ms: 1_000 })) {
      isCut = true;
      const others = tg.consume(topic, { group: topic, idleTimeoutMs: 15_000 });
      equal((await others.next()).value?.value, 0);
      isCut = false;
      break;
    }
    await tg.close();
  },

  async 'http: a stuck member loses its partitions'(fixture) {
    const { tg, topic } = await filled(fixture, 1);
    await tg.consume(topic, { group: topic, session_timeout_ms: 1_000, max_poll_interval_ms: 1_000 }).next();
    const others = tg.consume(topic, { group: topic, idleTimeoutMs: 15_000 });
    equal((await others.next()).value?.value, 0);
    await tg.close();
  },

  async 'http: a signal ends a loop that waits'(fixture) {
    const { tg, topic } = await filled(fixture, 1);
    equal((await all(tg.consume(topic, { group: topic, signal: AbortSignal.timeout(1_000) }))).length <= 1, true);
    equal(await all(tg.follow(topic, { signal: AbortSignal.timeout(200) })), []);
    equal((await tg.api.getGroup({ path: { group: topic } })).members, []);
  },

  async 'http: a job is not acknowledged without its result'(fixture) {
    const { tg, topic } = await filled(fixture, 1);
    const path = { queue: topic };
    await tg.api.ensureQueue({ path, body: { topics: [topic] } });
    const worker = tg.work(topic, (job) => {
      if (job.delivery === 1) tg.produce('missing', 1);
      else if (job.delivery === 2) throw new RetryAfter(-5);
      else void worker.close();
    });
    await worker.done;
    equal((await tg.api.getQueue({ path })).status?.totals.acknowledged, 1);
  },

  async 'http: both clients go on to the next server'(fixture) {
    const { topic, setup } = fixture;
    const servers = `http://127.0.0.1:2,${setup.url}`;
    await new Tidegate(servers).produce(topic, 1);
    const live = new LiveClient(servers);
    await live.produce(topic, [{ value: 2 }]);
    await live.close();
  },

  async 'http: a short last attempt hides no error'(fixture) {
    let attempts = 0;
    const refuseOnce: Options['fetch'] = (_, init) =>
      new Promise((_, reject) => {
        if (attempts++ === 0) reject(new Error('refused'));
        init?.signal?.addEventListener('abort', () => reject(init.signal?.reason));
      });
    const tg = client(fixture, { timeoutMs: 1_000, fetch: refuseOnce });
    equal((await fails(tg.api.getTopic({ path: { topic: fixture.topic } }), 'unreachable')).mayHaveEffect, true);
  },

  async 'http: the node serves the client as one module'({ topic, setup }) {
    const code = await (await fetch(`${setup.url}/tidegate.js`)).arrayBuffer();
    const packed = await new Response(new Blob([code]).stream().pipeThrough(new CompressionStream('gzip'))).arrayBuffer();
    equal(Math.max(packed.byteLength, 17_408), 17_408);
    const inline = `data:text/javascript,${encodeURIComponent(new TextDecoder().decode(code))}`;
    const served = await import('document' in globalThis ? `${setup.url}/tidegate.js` : inline);
    equal((await new served.Tidegate(setup.url).produce(topic, 1)).offset, 0);
  },
};

/** The token of a chat's page. It writes under one name, and reads what is sent to that name. */
async function pageOf(fixture: Fixture, name: string) {
  const filter = `headers.to == '${name}'`;
  const names = [{ prefix: fixture.topic }];
  const scope = { actions: ['read', 'write'], topics: names, groups: names, writes: { key: name, headers: { author: name } }, filter };
  const { token } = await fixture.http('POST', 'security/tokens', { scope });
  return { token, filter, tg: client(fixture, { token }), live: fixture.connect({ token }).client };
}

export const rules: Cases = {
  async 'rules: a page cannot forge a name'(fixture) {
    const { topic } = fixture;
    const { tg, live } = await pageOf(fixture, 'eve');
    for (const forged of [{ key: 'ann' }, { headers: { author: 'ann' } }]) {
      await fails(Promise.resolve(tg.produce(topic, 1, forged)), 'forbidden');
      await fails(tg.transaction((transaction) => transaction.produce(topic, 1, forged)), 'forbidden');
    }
    const records = [{ value: 1, headers: [{ name: 'author', value: 'ann' }] }];
    await fails(live.produce(topic, records), 'forbidden');
    await fails(live.execute({ produce: [{ topic, records }] }), 'forbidden');
    await fails(tg.api.produceBatches({ path: { topic, partition: 0 }, body: new Uint8Array(61) }), 'forbidden');

    await tg.produce(topic, 'hello', { headers: { to: 'eve' } });
    const [only, ...others] = await all(tg.follow(topic, { start: 'earliest', idleTimeoutMs: 0 }));
    equal([only?.offset, only?.key, only?.headers, others], [0, 'eve', { to: 'eve', author: 'eve' }, []]);
  },

  async 'rules: a forged record fails alone'(fixture) {
    const { tg } = await pageOf(fixture, 'eve');
    const results = await Promise.allSettled(['eve', 'ann', 'eve'].map((key) => tg.produce(fixture.topic, 1, { key })));
    equal(results.map((result) => result.status), ['fulfilled', 'rejected', 'fulfilled']);
  },

  async 'rules: a page reads only its own records'(fixture) {
    const { topic, setup } = fixture;
    const ann = await pageOf(fixture, 'ann');
    const { tg, live, token, filter } = await pageOf(fixture, 'eve');
    for (const to of ['ben', 'eve']) await ann.tg.produce(topic, `for ${to}`, { partition: 0, headers: { to } });
    await fixture.http('PUT', `queues/${topic}-all`, { topics: [topic] });
    await fixture.http('PUT', `queues/${topic}-eve`, { topics: [topic], filter });

    const path = { topic, partition: 0 };
    const events = await fetch(`${setup.url}/v1/topics/${topic}/stream?at=earliest&follow=false`, { headers: { authorization: `Bearer ${token}` } });
    const answers = {
      socket: await next(await live.subscribe(topic, { from: { at: 'earliest' } }), 'records'),
      events: await events.text(),
      fetch: await tg.api.fetchRecords({ path }),
      search: await tg.api.searchTopic({ path, body: { contains: 'for' } }),
      export: new TextDecoder().decode(await tg.api.exportNdjson({ path })),
      group: values(await all(tg.consume(topic, { group: topic, idleTimeoutMs: 0 }))),
      queue: await tg.api.receiveRecords({ path: { queue: `${topic}-eve` }, body: { max_records: 9 } }),
    };
    for (const [way, answer] of Object.entries(answers)) equal([way, JSON.stringify(answer).match(/for \w+/g)], [way, ['for eve']]);

    await fails(tg.api.fetchValue({ path: { ...path, offset: 0 } }), 'record-not-found');
    await fails(tg.api.fetchBatches({ path }), 'forbidden');
    await fails(tg.work(`${topic}-all`, () => {}).done, 'forbidden');
    await fails(tg.api.executeTransaction({ body: { queue: { name: `${topic}-all`, ack: ['any'] } } }), 'forbidden');
  },

  async 'token: the socket opens after a slow function has answered'({ topic, connect, setup }) {
    let sockets = -1;
    const token = async () => {
      await new Promise((resolve) => setTimeout(resolve, 50));
      sockets = tap.sockets.length;
      return setup.key!;
    };
    const tap = connect({ token });
    await tap.client.subscribe(topic);
    equal(sockets, 0);
  },
};
