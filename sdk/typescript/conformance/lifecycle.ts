// The cases about programs that stop, pause or exit.

import { type Options, Tidegate } from '../src/index.js';
import { type Cases, equal, event, fails, type Fixture, numbered } from './tools.js';

/** Creates a queue whose jobs become dead letters at their first failure. */
async function fillQueue({ topic, write, http }: Fixture, count: number) {
  await http('PUT', `queues/${topic}`, { topics: [topic], max_deliveries: 1, lease_ms: 600_000 });
  await write(numbered(0, count));
}

const statusOf = async ({ topic, http }: Fixture) => (await http('GET', `queues/${topic}`)).status;

async function isReleased({ topic, http }: Fixture) {
  const { records } = await http('POST', `queues/${topic}/receive`, { max_wait_ms: 0 });
  equal(records.map((job: { delivery: number }) => job.delivery), [1]);
}

/** Moves the clock forward while `work` runs, as if the process had been frozen when `work` called `pause`. */
async function withPause(ms: number, work: (pause: () => void) => Promise<unknown>) {
  const { now } = Date;
  await work(() => (Date.now = () => now() + ms)).finally(() => (Date.now = now));
}

/** Writes a record whose response is lost during a pause. A second record waits behind it. */
function pauseDuringRequest({ topic, setup }: Fixture, ms: number) {
  return withPause(ms, async (pause) => {
    let attempts = 0;
    const loseFirstResponse: Options['fetch'] = async (url, init) => {
      const response = await fetch(url, init);
      if (attempts++ > 0) return response;
      tg.produce(topic, 1, { partition: 0 });
      pause();
      throw new Error('the connection was closed');
    };
    const tg = new Tidegate(setup.url, { fetch: loseFirstResponse });
    await tg.produce(topic, 0, { partition: 0 });
    await tg.close();
  });
}

export const lifecycle: Cases = {
  async 'stop: a worker releases the jobs of an unread response'(fixture) {
    await fillQueue(fixture, 1);
    const leased = event();
    let receives = 0;
    const holdFirstJobs: Options['fetch'] = async (url, init) => {
      const response = await fetch(url, init);
      if (!url.endsWith('/receive') || receives++ > 0) return response;
      leased.happen();
      return new Promise((_, reject) => init.signal?.addEventListener('abort', reject));
    };
    const tg = new Tidegate(fixture.setup.url, { fetch: holdFirstJobs });
    tg.work(fixture.topic, () => {});

    await leased.happened;
    await tg.close();
    await isReleased(fixture);
  },

  async 'stop: a worker on a socket does the same'(fixture) {
    const { client, tap, topic } = fixture;
    await fillQueue(fixture, 1);
    tap.onReceive = (frame) => frame.op !== 'jobs' || tap.count('jobs') > 1;
    client.work(topic, () => {});

    await tap.until(() => tap.count('jobs') > 0);
    await client.close();
    await isReleased(fixture);
  },

  async 'stop: closing a socket waits for the handlers'(fixture) {
    const { client, topic } = fixture;
    await fillQueue(fixture, 1);
    const started = event();
    client.work(topic, async () => {
      started.happen();
      await statusOf(fixture);
      await client.produce(`${topic}.dlq`, [{ text: 'a result' }]);
    });

    await started.happened;
    await client.close();
    equal((await statusOf(fixture)).totals.acknowledged, 1);
  },

  async 'pause: it does not count towards the timeout'(fixture) {
    await pauseDuringRequest(fixture, 200_000);
    equal(await fixture.stored(), [0, 1]);
  },

  async 'pause: a request is not retried after its key may have expired'(fixture) {
    equal((await fails(pauseDuringRequest(fixture, 3_600_000), 'unreachable')).mayHaveEffect, true);
  },

  async 'pause: a socket still sends the requests that have waited'({ client, topic, stored }) {
    await withPause(3_600_000, (pause) => {
      const [first, second] = [0, 1].map((value) => client.produce(topic, [{ value }], { partition: 0 }));
      pause();
      return Promise.all([first, second]);
    });
    equal(await stored(), [0, 1]);
  },

  async 'pause: a retry that waits for a socket is not sent after its key may have expired'({ client, tap, topic }) {
    const { now } = Date;
    const sentAt = now();
    Date.now = () => sentAt;
    tap.onReceive = (frame) => {
      if (frame.op !== 'produced' || tap.sockets.length > 1) return true;
      // The retry begins 1 ms before the limit. The clock then stands still, so only a timer can end the wait.
      Date.now = () => sentAt + 299_999;
      tap.sockets[0]?.onerror?.({});
      return false;
    };
    await fails(client.produce(topic, [{ value: 0 }]), 'timeout').finally(() => (Date.now = now));

    await tap.roundTrips();
    equal(tap.sent.filter((frame) => frame.op === 'produce').length, 1);
  },
};

/** These cases need features of Node.js. */
export const processes: Cases = {
  async 'process: a failed result fails only its job'(fixture) {
    await fillQueue(fixture, 2);
    const tg = new Tidegate(fixture.setup.url);
    const good = { started: event(), ended: event() };
    const handle = async ({ value }: { value: number }) => {
      if (value === 0) return void (await good.started.happened, tg.produce('missing', 0));
      good.started.happen();
      while ((await statusOf(fixture)).leased === 2);
      good.ended.happen();
    };
    tg.work(fixture.topic, handle, { concurrency: 2 });

    await good.ended.happened;
    await tg.close();
    equal((await statusOf(fixture)).totals.acknowledged, 1);
  },

  async 'process: an exit reports the unwritten records'({ topic, setup }) {
    const { process } = globalThis as any;
    const program = `import { Tidegate } from '${new URL('../src/index.js', import.meta.url)}';
      const tg = new Tidegate('${setup.url}');
      await tg.produce('${topic}', 0);
      tg.produce('${topic}', 1);
      process.exit();`;
    const { spawnSync } = process.getBuiltinModule('node:child_process');
    const { stderr } = spawnSync(process.execPath, ['--input-type=module', '--eval', program], { encoding: 'utf8' });
    equal(stderr, 'tidegate: 1 record(s) may be lost; await close() before exiting\n');
  },
};
