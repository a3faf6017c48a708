// The cases of the conformance script that run on a node with accounts.

import { ProblemError, SocketError } from '../src/index.js';
import { type Cases, equal, fails, type Fixture, next, numbered, range, take, values } from './tools.js';

const from = { at: 'earliest' } as const;

/** A source of tokens for the topic of a case, and the tokens that it has made. */
function minter({ http, topic }: Fixture, fields: (count: number) => object = () => ({})) {
  const minted: Record<string, any>[] = [];
  const token = async (): Promise<string> => {
    const scope = { actions: ['read', 'write'], topics: [{ name: topic }] };
    const made = await http('POST', 'security/tokens', { scope, ...fields(minted.length) });
    minted.push(made);
    return made.token;
  };
  return { token, minted, revoke: () => http('DELETE', `security/tokens/${minted.at(-1)?.id}`) };
}

export const tokens: Cases = {
  async 'token: it is sent in hello and for omitted records, and serves later sockets'(fixture) {
    const { token, minted } = minter(fixture);
    const tap = fixture.connect({ token });
    await fixture.write([{ value: 'x'.repeat(50_000) }]);
    const feed = await tap.client.subscribe(fixture.topic, { from });
    equal(values(await take(feed, 1)), ['x'.repeat(50_000)]);
    tap.sockets[0]?.onerror?.({});
    await tap.client.produce(fixture.topic, [{ value: 1 }]);
    equal(values(await take(feed, 1)), [1]);
    equal(tap.sent.filter((it) => it.op === 'hello').map((it) => it.token), [minted[0]?.token, minted[0]?.token]);
    equal((tap.sockets[0] as WebSocket).url, `${fixture.setup.url.replace('http', 'ws')}/v1/ws`);
  },

  async 'token: a refused one ends the client'({ topic, connect }) {
    let calls = 0;
    for (const token of [undefined, 'tg_wrong', async () => `tg_wrong${calls++}`]) {
      const { client, sockets } = connect({ token });
      equal((await fails(client.subscribe(topic), 'unauthenticated')) instanceof ProblemError, true);
      await fails(client.produce(topic, [{ value: 1 }]), 'unauthenticated');
      equal(sockets.length, 1);
    }
    equal(calls, 1);
  },

  async 'token: short ones are renewed on one socket'(fixture) {
    const { token, minted } = minter(fixture, () => ({ expires_in_ms: 4_000 }));
    const tap = fixture.connect({ token });
    const feed = await tap.client.subscribe(fixture.topic);
    await tap.until(() => tap.count('token_expiring') === 3);
    await fixture.write(numbered(0, 2));
    equal([values(await take(feed, 2)), tap.sockets.length, tap.retries], [[0, 1], 1, []]);
    equal(Date.now() > minted[0]?.expires_at, true);
  },

  async 'token: a failed function and a refused renewal are tried again'(fixture) {
    const { token } = minter(fixture, (count) => (count ? {} : { expires_in_ms: 8_000 }));
    const results = [() => Promise.reject(new Error('made up')), token, async () => 'tg_wrong', token];
    const tap = fixture.connect({ token: () => (results.shift() ?? token)() });
    await tap.client.subscribe(fixture.topic);
    await tap.until(() => tap.count('ok') === 2);
    equal([tap.retries.map((it) => ((it.cause ?? it) as ProblemError).code), tap.sockets.length], [['token-failed', 'unauthenticated'], 1]);
  },

  async 'token: after revocations each record is written and read once'(fixture) {
    const { token, minted, revoke } = minter(fixture);
    const tap = fixture.connect({ token });
    const taken = take(await tap.client.subscribe(fixture.topic, { max_records: 3 }), 90);
    for (const round of range(0, 3)) {
      const written = numbered(round * 30, round * 30 + 30).map((it) => tap.client.produce(fixture.topic, [it], { partition: 0 }));
      await written[0];
      await Promise.all([revoke(), ...written]);
      await tap.until(() => tap.count('ready') === round + 2);
    }
    equal([values(await taken), await fixture.stored(), minted.length], [range(0, 90), range(0, 90), 4]);
    equal(tap.retries.map((it) => it instanceof SocketError && it.closeCode), [4401, 4401, 4401]);
  },

  async 'token: a call that meets the end of its token is repeated with the next one'(fixture) {
    const { token, minted } = minter(fixture);
    const tap = fixture.connect({ token });
    tap.onSend = (frame) => frame.op !== 'produce' || minted.length > 1;
    const written = tap.client.produce(fixture.topic, [{ value: 1 }], { partition: 0 });
    await tap.until(() => tap.sent.at(-1)?.op === 'produce');
    tap.inject({ op: 'error', id: tap.sent.at(-1)?.id, problem: { code: 'unauthenticated', detail: 'made up', retryable: false } });
    await written;
    equal(await fixture.stored(), [1]);
  },

  async 'token: one that has ended between two sockets is replaced, also for an omitted record'(fixture) {
    const { token, minted, revoke } = minter(fixture);
    const tap = fixture.connect({ token });
    await fixture.write([{ value: 'x'.repeat(50_000) }]);
    const feed = await tap.client.subscribe(fixture.topic, { from });
    await tap.until(() => tap.records);
    for (const step of [() => take(feed, 1), () => tap.client.produce(fixture.topic, [{ value: 1 }])]) {
      tap.sockets.at(-1)?.onerror?.({});
      await revoke();
      await step();
    }
    equal([values(await take(feed, 1)), minted.length], [[1], 3]);
  },

  async 'token: a revocation ends the client if no other token is accepted'(fixture) {
    for (const isFunction of [false, true]) {
      const { token, revoke } = minter(fixture);
      const only = await token();
      const { client, sockets } = fixture.connect({ token: isFunction ? () => only : only });
      const feed = await client.subscribe(fixture.topic);
      await revoke();
      const error = await fails(take(feed, 1), 'unauthenticated');
      equal([error instanceof ProblemError && error.problem.status, sockets.length], [401, isFunction ? 2 : 1]);
    }
  },

  async 'token: a missing or lost right ends only the subscription'({ topic, http, connect }) {
    const acls = [{ principal: `User:${topic}`, operation: 'read', resource_type: 'topic', name: topic }];
    await http('PUT', `security/users/${topic}`, {});
    const tap = connect({ token: async () => (await http('POST', `security/users/${topic}/keys`, {})).token });
    await fails(tap.client.subscribe(topic), 'forbidden');
    await http('PATCH', 'security/acls', { add: acls });
    const feed = await tap.client.subscribe(topic);
    await http('PATCH', 'security/acls', { remove: acls });
    await fails(take(feed, 1), 'forbidden');
    await tap.until(() => tap.retries.length);
    equal([(tap.retries[0] as SocketError).closeCode, tap.sent.filter((it) => it.op === 'subscribe').length], [4403, 2]);
    await http('PATCH', 'security/acls', { add: acls });
    await next(await tap.client.subscribe(topic), 'caught_up');
  },

  async 'token: a call above the quota is repeated after the stated time'(fixture) {
    const tap = fixture.connect({ token: minter(fixture, () => ({ rate: { requests_per_second: 5 } })).token });
    await Promise.all(numbered(0, 15).map((it) => tap.client.produce(fixture.topic, [it], { partition: 0 })));
    equal([await fixture.stored(), [...new Set(tap.retries.map((it) => it.code))]], [range(0, 15), ['quota-exceeded']]);
    equal(tap.retries.length <= 15, true);
  },
};
