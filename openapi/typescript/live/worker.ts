// The worker of a queue. It keeps the lease of each record while its handler runs.

import type { Connection } from './connection.js';
import { LiveError } from './errors.js';
import type { Jobs, QueuedRecord, ReceiveFields, Settled, Verdicts } from './frames.js';
import { fetchRecords } from './records.js';
import { abortable, randomId, retry, sleep } from './retry.js';

/** A record under a lease. `id` is the same in each of its deliveries. */
export type Job = QueuedRecord & { receipt: string; delivery: number };
/** The record is acknowledged when the handler returns, and has failed if it throws. `signal` aborts if the lease ends first. */
export type Handler = (job: Job, signal: AbortSignal) => unknown;
export type WorkOptions = ReceiveFields & {
  /** The number of handlers that run at a time. The default is 1. */
  concurrency?: number;
};

/** A handler throws this to make a dead letter of its record at once. */
export class Reject extends Error {
  override name = 'Reject';
}

/** A handler throws this to choose the time until the next delivery, in place of the queue's backoff. */
export class RetryAfter extends Error {
  override name = 'RetryAfter';

  constructor(readonly delayMs: number, message = '') {
    super(message);
  }
}

export class Worker {
  /** Resolves after `close`, when the handlers have ended. Rejects with an error that no retry helps, such as `queue-not-found`. */
  readonly done: Promise<void>;
  private readonly running = new Set<Promise<void>>();
  private readonly stopping = new AbortController();
  /** It aborts when the client is closed. */
  private readonly ending = new AbortController();

  constructor(
    private readonly connection: Connection,
    private readonly queue: string,
    private readonly handler: Handler,
    { concurrency = 1, ...fields }: WorkOptions,
    onEnd: () => void,
  ) {
    this.done = this.run(concurrency, fields).finally(onEnd);
  }

  /** Takes no further records, and waits for the running handlers. */
  close(): Promise<void> {
    this.stopping.abort();
    return this.done;
  }

  /** Stops at once. The leases run out. */
  abandon(): void {
    this.stopping.abort();
    this.ending.abort(new LiveError('closed', 'the client is closed'));
  }

  /** One receive waits at a time, so the socket always has room for verdicts. */
  private async run(concurrency: number, fields: ReceiveFields): Promise<void> {
    const { signal } = this.stopping;
    try {
      while (!signal.aborted) {
        if (this.running.size >= concurrency) await abortable(Promise.race(this.running), signal);
        else await abortable(this.receive(concurrency - this.running.size, fields), signal);
      }
    } catch (error) {
      this.stopping.abort(error);
    }
    await Promise.all(this.running);
    if (signal.reason instanceof LiveError && !this.ending.signal.aborted) throw signal.reason;
  }

  private async receive(max_records: number, fields: ReceiveFields): Promise<void> {
    const { connection, queue } = this;
    const { settings } = connection;
    const key = randomId();
    const frame = { ...fields, op: 'receive', queue, max_records, idempotency_key: key } as const;
    let { records, lease_ms } = (await retry(settings, this.stopping.signal, () => connection.request(frame))) as Jobs;

    if (settings.fetchOmitted && records.some((record) => record.omitted)) {
      // The same key gets the same lease over HTTP, which has room for large records.
      const url = `${settings.base}/v1/queues/${encodeURIComponent(queue)}/receive`;
      const post = { key, body: JSON.stringify({ ...fields, max_records, max_wait_ms: 0 }) };
      const { signal } = this.ending;
      records = (await retry(settings, signal, () => fetchRecords(settings, url, signal, post))) as Job[];
    }

    for (const job of records as Job[]) {
      const work = this.stopping.signal.aborted ? this.settle({ release: [job.receipt] }) : this.handle(job, lease_ms);
      const task: Promise<void> = work.then(() => {}, (error) => this.stopping.abort(error)).finally(() => this.running.delete(task));
      this.running.add(task);
    }
  }

  private async handle(job: Job, leaseMs: number): Promise<void> {
    const { receipt } = job;
    const lease = new AbortController();
    const hasReturned = new AbortController();
    const abandon = () => lease.abort(this.ending.signal.reason);
    this.ending.signal.addEventListener('abort', abandon);
    this.keepLease(receipt, leaseMs, hasReturned.signal).catch((error) => hasReturned.signal.aborted || lease.abort(error));

    let verdicts: Verdicts = { ack: [receipt] };
    try {
      await this.handler(job, lease.signal);
    } catch (thrown) {
      const error = (thrown instanceof Error ? thrown.message : String(thrown)).slice(0, 128).replace(/[\ud800-\udfff]/gu, '?');
      const delay_ms = thrown instanceof RetryAfter ? Math.round(thrown.delayMs) : undefined;
      verdicts = thrown instanceof Reject ? { reject: [{ receipt, error }] } : { nack: [{ receipt, error, delay_ms }] };
    }
    hasReturned.abort();
    this.ending.signal.removeEventListener('abort', abandon);
    // A handler that has given up at the signal has not done its work.
    if (!lease.signal.aborted) await this.settle(verdicts);
  }

  /** Fails when the lease has ended. */
  private async keepLease(receipt: string, leaseMs: number, signal: AbortSignal): Promise<void> {
    for (;;) {
      await sleep(leaseMs / 3, signal);
      const outcome = await this.settle({ extend: [{ receipt }] }, signal);
      if (outcome === 'lease-over' || outcome === 'lease-lost') throw new LiveError(outcome, 'the record is delivered again');
    }
  }

  private async settle(verdicts: Verdicts, signal = this.ending.signal): Promise<string | undefined> {
    const send = () => this.connection.request({ ...verdicts, op: 'settle', queue: this.queue }, signal);
    return ((await retry(this.connection.settings, signal, send)) as Settled).results[0]?.outcome;
  }
}
