// Receives and acknowledges queue jobs over the WebSocket.

import { TidegateError } from '../errors.js';
import { parsing } from '../records.js';
import { retry, withTimeout } from '../retry.js';
import { apiOf } from '../transport.js';
import type { Queue } from '../worker.js';
import type { Connection } from './connection.js';
import type { Jobs, QueuedRecord, ReceiveFields, Settled } from './frames.js';

/** A record that a queue has leased to this worker. `id` stays the same when the job is redelivered. */
export type LiveJob = QueuedRecord & { receipt: string; delivery: number };

export function socketQueue(connection: Connection, queue: string, fields: ReceiveFields): Queue<LiveJob> {
  const { settings } = connection;
  return {
    settings,

    async receive({ max_records, max_wait_ms }, key, signal) {
      const frame = { ...fields, op: 'receive', queue, max_records, max_wait_ms, idempotency_key: key } as const;
      const jobs = (await retry(settings, signal, () => connection.request(frame))) as Jobs;
      const lease = { records: jobs.records as LiveJob[], lease_ms: jobs.lease_ms };
      if (signal.aborted || !settings.fetchOmitted || !jobs.records.some((record) => record.omitted)) return lease;

      // Repeat the request over HTTP, which allows large records. The same idempotency key returns the same lease.
      const body = { ...fields, max_records, max_wait_ms: 0 };
      const request = { path: { queue }, headers: { 'Idempotency-Key': key }, body, signal, parse: parsing(settings) };
      const { records } = await retry(settings, signal, () => apiOf(settings).receiveRecords(request));
      return { ...lease, records: records as LiveJob[] };
    },

    async settle(acks, given) {
      const stop = new AbortController();
      const { signal } = stop;
      given?.addEventListener('abort', () => stop.abort(given.reason), { signal });
      const request = () => connection.request({ ...acks, op: 'settle', queue }, signal);
      const expire = () => stop.abort(new TidegateError('timeout', 'the request timed out', true));
      const settled = withTimeout(retry(settings, signal, request), settings.timeoutMs, expire);
      return ((await settled.finally(() => stop.abort())) as Settled).results[0]?.outcome;
    },
  };
}
