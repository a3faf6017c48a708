// The cases about topics with a key index.

import { type ProblemError, Tidegate } from '../src/index.js';
import { all, type Cases, equal, fails, type Fixture, range, values } from './tools.js';

async function indexed(fixture: Fixture) {
  const topic = `${fixture.topic}-keys`;
  await fixture.http('PUT', `topics/${topic}`, { partitions: 2, config: { 'key.index': 'history', 'key.idle.ms': '-1' } });
  return { tg: new Tidegate(fixture.setup.url), topic };
}

export const keys: Cases = {
  async 'keys: any key is read, listed and deleted'(fixture) {
    const { tg, topic } = await indexed(fixture);
    const sorted = ['..', 'a/b', 'a?%', new Uint8Array([251, 255])];
    for (const value of range(0, 5)) for (const key of sorted) tg.produce(topic, value, { key });
    await tg.flush();

    const listed = await all(tg.keys.list(topic, { pageSize: 1 }));
    equal(listed.map((it) => it.key), sorted);
    equal((await all(tg.keys.list(topic, { prefix: 'a' }))).map((it) => it.key), ['a/b', 'a?%']);
    for (const { key, key_end } of listed) {
      const latest = await tg.keys.get(topic, key);
      equal([latest.value, latest.key_end], [4, key_end]);
      equal(values(await all(tg.keys.history(topic, key, { max_records: 2 }))), range(0, 5));
      equal(values(await all(tg.keys.history(topic, key, { tail: 3, max_records: 2 }))), [2, 3, 4]);
      await tg.keys.delete(topic, key);
      equal(await tg.keys.get(topic, key), { key_end: 0 });
    }
    equal(await all(tg.keys.list(topic)), []);
    await fails(tg.keys.get(fixture.topic, 'a'), 'no-key-index');
  },

  async 'keys: a stale condition writes nothing, and fails no other record'(fixture) {
    const { tg, topic } = await indexed(fixture);
    const key = 'a';
    const key_end = await tg.keys.append(topic, 1, { key, expected_key_end: 0 });
    const stale = { key, expected_key_end: 0 };
    tg.produce(topic, 7, { key: 'b' });
    equal(((await fails(tg.keys.append(topic, 9, stale), 'key-changed')) as ProblemError).problem.key_end, key_end);
    await fails(tg.keys.delete(topic, key, { expected_key_end: 0 }), 'key-changed');
    await fails(tg.transaction((transaction) => transaction.produce(topic, 9, stale)), 'key-changed');
    await fails(fixture.client.produce(topic, [{ value: 9, ...stale }]), 'key-changed');
    equal(await (async () => tg.produce(topic, 9, stale))().catch((error) => error.name), 'TypeError');

    equal((await tg.keys.get(topic, 'b')).value, 7);
    equal(values(await all(tg.keys.history(topic, key))), [1]);
    await tg.transaction((transaction) => transaction.produce(topic, 2, { key, expected_key_end: key_end }));
  },
};
