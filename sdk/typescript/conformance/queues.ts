// The cases about queues.

import { type LiveJob, Reject, RetryAfter } from '../src/index.js';
import { type Cases, equal, event, fails, numbered, range } from './tools.js';

export const queues: Cases = {
  async 'queue: lost answers cost no delivery, and a large record arrives whole'({ client, tap, topic, write, http }) {
    await http('PUT', `queues/${topic}`, { topics: [topic], lease_ms: 600_000 });
    await write([...numbered(0, 5), { value: 'x'.repeat(100_000) }]);
    const jobs: LiveJob[] = [];
    const all = event();
    tap.breakAt('jobs');
    const handler = (job: LiveJob) => {
      if (job.offset === 2) tap.breakAt('settled');
      if (jobs.push(job) === 6) all.happen();
    };
    const worker = client.work(topic, handler, { concurrency: 2 });

    await all.happened;
    await worker.close();
    equal(jobs.map((job) => [job.offset, job.delivery]), range(0, 6).map((offset) => [offset, 1]));
    equal([String(jobs[5]?.value).length, (await http('GET', `queues/${topic}`)).status.totals.acknowledged], [100_000, 6]);
  },

  async 'queue: what a handler throws decides on its record'({ client, topic, write, http }) {
    await http('PUT', `queues/${topic}`, { topics: [topic], backoff: { first_ms: 600_000 } });
    await write(numbered(0, 3));
    const returned = event();
    const worker = client.work(topic, ({ value, delivery }) => {
      if (delivery === 2) return returned.happen();
      throw [new Reject('never'), new Error('later'), new RetryAfter(1)][value as number];
    });

    await returned.happened;
    await worker.close();
    const { records } = await http('GET', `queues/${topic}/records?state=delayed`);
    const { status } = await http('GET', `queues/${topic}`);
    equal([records.map((it: Record<string, unknown>) => it.error), status.dead + status.dead_lettering], [['later'], 1]);
    await fails(client.work('missing', () => {}).done, 'queue-not-found');
  },

  async 'queue: a lease is extended, and a transaction acknowledges'({ client, tap, topic, write, http }) {
    await http('PUT', `queues/${topic}`, { topics: [topic], lease_ms: 1_500, filter: 'value == 0' });
    await write(numbered(0, 1));
    const done = event();
    const worker = client.work(topic, async ({ receipt }) => {
      await tap.until(() => tap.count('settled') > 0);
      await client.execute({ produce: [{ topic, records: [{ value: 1 }] }], queue: { name: topic, ack: [receipt] } });
      done.happen();
    });

    await done.happened;
    await worker.close();
    equal([tap.sent.some((frame) => frame.extend), (await http('GET', `queues/${topic}`)).status.totals.acknowledged], [true, 1]);
  },
};
