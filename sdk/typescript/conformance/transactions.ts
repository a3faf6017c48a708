// The cases about transactions.

import type { NewRecord, Records } from '../src/index.js';
import { type Cases, equal, fails, next, numbered, range, values } from './tools.js';

const part = (topic: string, records: NewRecord[]) => ({ topic, partition: 0, records });
const step = (topic: string, value: number) => ({ produce: [part(topic, [{ value }])] });

export const transactions: Cases = {
  async 'transaction: a lost answer writes once, and divided results are joined'({ client, tap, topic, stored }) {
    const produce = [{ ...part(topic, numbered(0, 1_500)), expected_offset: 0 }, part(topic, numbered(1_500, 1_502))];
    tap.breakAt('committed');
    const { duplicate, produced } = await client.execute({ produce });
    equal([duplicate, tap.received.some((frame) => frame.more)], [true, true]);
    equal(produced.map(({ results }) => results.map((it) => it.offset)), [range(0, 1_500), range(1_500, 1_502)]);

    await fails(client.execute({ produce }), 'offset-mismatch');
    await fails(client.produce(topic, [{ value: 0 }], { partition: 0, expected_offset: 0 }), 'offset-mismatch');
    equal(await stored(), range(0, 1_502));
  },

  async 'transaction: steps keep their order, and a failed one stops the commit'({ client, tap, topic, stored }) {
    const broken = await client.begin();
    await broken.step(step(topic, 9));
    await fails(broken.step(step('missing', 9)), 'topic-not-found');
    await fails(broken.commit(), 'sequence-gap');
    equal((await broken.abort()).reason, 'requested');

    const long = await client.begin();
    tap.breakAt('committed');
    await Promise.all([long.step(step(topic, 0)), long.step(step(topic, 1)), long.commit()]);
    await fails(long.abort(), 'transaction-committed');
    equal(await stored(), [0, 1]);
  },

  async 'transaction: a member writes each result once'({ client, tap, topic, write, http, cut, committed }) {
    const out = `${topic}-out`;
    await http('PUT', `topics/${out}`, { partitions: 1 });
    await write(numbered(0, 4));
    const member = await client.join(topic, { topics: [topic], offset_reset: 'earliest', max_records: 1 });
    const copy = (item: Records, to = out) => member.commit(item, [part(to, [{ value: item.records[0]?.value }])]);

    // The program asks for the next item before the commit has failed.
    const failed = fails(copy(await next(member, 'records'), 'missing'), 'topic-not-found');
    equal(await copy(await next(member, 'records')), true);
    await failed;

    const beforeCut = await next(member, 'records');
    await cut();
    equal(await copy(beforeCut), false);

    tap.breakAt('committed');
    equal(await copy(await next(member, 'records')), false);
    while ((await committed()) < 4) await copy(await next(member, 'records'));
    equal(values((await http('GET', `topics/${out}/partitions/0/records?offset=0`)).records), range(0, 4));
  },
};
