// A queue worker. It receives jobs, and keeps extending each job's lease while the handler runs.

import { isRetryable, TidegateError } from './errors.js';
import type { Settings } from './options.js';
import { abortable, randomId, report, sleep } from './retry.js';
import type { SettleRecords as RecordAcks } from './types.js';

const RECEIVE_MS = 20_000;
/** How long a stopping worker tries to release the jobs that it has not handled. Otherwise their leases expire. */
const RELEASE_MS = 5_000;

/**
 * Processes one job. The job is acknowledged when the handler returns; if the handler throws, the delivery counts as
 * failed. `signal` aborts if the lease is lost before the handler finishes.
 */
export type Handler<Job> = (job: Job, signal: AbortSignal) => unknown;

type Receive = { max_records: number; max_wait_ms: number };
type Received<Job> = { records: Job[]; lease_ms: number };

/** The requests that a worker sends to a queue. Implementations retry them on retryable errors. */
export interface Queue<Job> {
  settings: Settings;
  receive(request: Receive, idempotencyKey: string, signal: AbortSignal): Promise<Received<Job>>;
  /** Sends acknowledgements, and returns the outcome of the first. Gives up after the client's `timeoutMs`. */
  settle(acks: RecordAcks, signal?: AbortSignal, responseTimeoutMs?: number): Promise<string | undefined>;
}

/** Throw this in a handler to dead-letter the job immediately, without further retries. */
export class Reject extends Error {
  override name = 'Reject';
}

/** Throw this in a handler to retry the job after the given delay instead of the queue's backoff. */
export class RetryAfter extends Error {
  override name = 'RetryAfter';

  constructor(readonly delayMs: number, message = '') {
    super(message);
  }
}

export class Worker<Job extends { receipt: string }> {
  /**
   * Resolves after `close`, once all handlers have finished. Rejects on a non-retryable error, such as
   * `queue-not-found`.
   */
  readonly done: Promise<void>;
  private readonly running = new Set<Promise<unknown>>();
  private readonly stopping = new AbortController();
  private failure?: unknown;

  constructor(
    private readonly queue: Queue<Job>,
    private readonly handler: Handler<Job>,
    concurrency: number,
    onEnd: () => void,
  ) {
    if (!Number.isSafeInteger(concurrency) || concurrency < 1) throw new RangeError('concurrency must be a positive integer');
    this.done = this.run(concurrency).finally(onEnd);
  }

  /** Stops receiving jobs and waits for the running handlers. Awaiting this inside a handler would deadlock. */
  close(): Promise<void> {
    this.stopping.abort();
    return this.done;
  }

  /** Keeps at most one receive pending, so that a socket or a browser always has capacity for acknowledgements. */
  private async run(concurrency: number): Promise<void> {
    const { signal } = this.stopping;
    try {
      while (!signal.aborted) {
        if (this.running.size >= concurrency) await abortable(Promise.race(this.running), signal);
        else await this.receive(concurrency - this.running.size);
      }
    } catch (error) {
      if (!signal.aborted) this.fail(error);
    }
    await Promise.all(this.running);
    if (this.failure) throw this.failure;
  }

  private fail(error: unknown): void {
    this.failure ??= error;
    this.stopping.abort();
  }

  private async receive(max_records: number): Promise<void> {
    const { signal } = this.stopping;
    const key = randomId();
    const response = this.queue.receive({ max_records, max_wait_ms: RECEIVE_MS }, key, signal);
    try {
      const { records, lease_ms } = await abortable(response, signal);
      for (const job of records) {
        const handled = this.handle(job, lease_ms).catch((error) => this.fail(error));
        const task: Promise<unknown> = handled.finally(() => this.running.delete(task));
        this.running.add(task);
      }
    } catch (error) {
      if (!signal.aborted) throw error;

      // A request on a socket cannot be cancelled, so its response may still arrive.
      void this.release(response);
      // The request may have leased jobs. Repeating it with the same key returns these jobs.
      const limit = AbortSignal.timeout(RELEASE_MS);
      await this.release(abortable(this.queue.receive({ max_records, max_wait_ms: 0 }, key, limit), limit));
    }
  }

  /** Returns jobs to the queue, so that stopping does not count as their failure. If this fails, the leases expire. */
  private async release(response: Promise<Received<Job>>): Promise<void> {
    try {
      const { records } = await response;
      const release = records.map((job) => job.receipt);
      if (release.length > 0) await this.queue.settle({ release }, AbortSignal.timeout(RELEASE_MS));
    } catch {}
  }

  private async handle(job: Job, leaseMs: number): Promise<void> {
    const { receipt } = job;
    const lease = new AbortController();
    const hasReturned = new AbortController();
    this.keepLease(receipt, leaseMs, hasReturned.signal).catch((error) => hasReturned.signal.aborted || lease.abort(error));

    let acks: RecordAcks = { ack: [receipt] };
    try {
      await this.handler(job, lease.signal);
    } catch (thrown) {
      const error = (thrown instanceof Error ? thrown.message : String(thrown)).slice(0, 128).replace(/[\ud800-\udfff]/gu, '?');
      const delay_ms = thrown instanceof RetryAfter ? Math.max(0, Math.round(thrown.delayMs)) : undefined;
      acks = thrown instanceof Reject ? { reject: [{ receipt, error }] } : { nack: [{ receipt, error, delay_ms }] };
    }
    hasReturned.abort();
    // Do not acknowledge after the signal has aborted: the handler may have returned without finishing.
    if (!lease.signal.aborted) await this.settle(acks);
  }

  /** Keeps extending the lease, and rejects once it has expired or been lost. */
  private async keepLease(receipt: string, leaseMs: number, signal: AbortSignal): Promise<void> {
    for (;;) {
      await sleep(leaseMs / 3, signal);
      const outcome = await this.settle({ extend: [{ receipt }] }, signal, leaseMs / 4);
      if (outcome === 'lease-over' || outcome === 'lease-lost') throw new TidegateError(outcome, 'the lease has ended, so the job may be redelivered');
    }
  }

  /** Returns `undefined` during an outage, which must not keep the worker from stopping. */
  private async settle(acks: RecordAcks, signal?: AbortSignal, responseTimeoutMs?: number): Promise<string | undefined> {
    try {
      return await this.queue.settle(acks, signal, responseTimeoutMs);
    } catch (error) {
      if (!isRetryable(error)) throw error;
      report(this.queue.settings, error);
    }
  }
}
