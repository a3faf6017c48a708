// A queue worker. It receives jobs, and keeps extending each job's lease while the handler runs.

import { TidegateError } from './errors.js';
import { abortable, randomId, sleep } from './retry.js';
import type { SettleRecords as RecordAcks } from './types.js';

/**
 * Processes one job. The job is acknowledged when the handler returns; if the handler throws, the delivery counts as
 * failed. `signal` aborts if the lease is lost before the handler finishes.
 */
export type Handler<Job> = (job: Job, signal: AbortSignal) => unknown;

/** The requests that a worker sends to a queue. Implementations retry them on retryable errors. */
export interface Queue<Job> {
  /** `stopping` aborts when no further job is wanted, and `ending` when the client is closed. */
  receive(most: number, key: string, stopping: AbortSignal, ending: AbortSignal): Promise<{ records: Job[]; lease_ms: number }>;
  /** Sends a single acknowledgement, and returns its outcome if known. */
  settle(acks: RecordAcks, signal: AbortSignal, responseTimeoutMs?: number): Promise<string | undefined>;
  /** Called before each handler. The returned function is awaited afterwards, and fails the job if it throws. */
  watch?(): () => Promise<void>;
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
  private readonly running = new Set<Promise<void>>();
  private readonly stopping = new AbortController();
  /** Aborted when the client is closed. */
  private readonly ending = new AbortController();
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

  /** Stops immediately, and lets the leases of running jobs expire. */
  abandon(): void {
    this.stopping.abort();
    this.ending.abort(new TidegateError('closed', 'the client is closed'));
  }

  /** Keeps at most one receive pending, so that a socket or a browser always has capacity for acknowledgements. */
  private async run(concurrency: number): Promise<void> {
    const { signal } = this.stopping;
    try {
      while (!signal.aborted) {
        if (this.running.size >= concurrency) await abortable(Promise.race(this.running), signal);
        else await abortable(this.receive(concurrency - this.running.size), signal);
      }
    } catch (error) {
      if (!signal.aborted) this.fail(error);
    }
    await Promise.all(this.running);
    if (this.failure && !this.ending.signal.aborted) throw this.failure;
  }

  private fail(error: unknown): void {
    this.failure ??= error;
    this.stopping.abort();
  }

  private async receive(most: number): Promise<void> {
    const { records, lease_ms } = await this.queue.receive(most, randomId(), this.stopping.signal, this.ending.signal);
    for (const job of records) {
      const work = this.stopping.signal.aborted ? this.settle({ release: [job.receipt] }) : this.handle(job, lease_ms);
      const task: Promise<void> = work.then(() => {}, (error) => this.fail(error)).finally(() => this.running.delete(task));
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

    const confirm = this.queue.watch?.();
    let acks: RecordAcks = { ack: [receipt] };
    try {
      await this.handler(job, lease.signal);
      await confirm?.();
    } catch (thrown) {
      const error = (thrown instanceof Error ? thrown.message : String(thrown)).slice(0, 128).replace(/[\ud800-\udfff]/gu, '?');
      const delay_ms = thrown instanceof RetryAfter ? Math.max(0, Math.round(thrown.delayMs)) : undefined;
      acks = thrown instanceof Reject ? { reject: [{ receipt, error }] } : { nack: [{ receipt, error, delay_ms }] };
    }
    hasReturned.abort();
    this.ending.signal.removeEventListener('abort', abandon);
    // Do not acknowledge after the signal has aborted: the handler may have returned without finishing.
    if (!lease.signal.aborted) await this.settle(acks);
  }

  /** Keeps extending the lease, and rejects once it has expired or been lost. */
  private async keepLease(receipt: string, leaseMs: number, signal: AbortSignal): Promise<void> {
    for (;;) {
      await sleep(leaseMs / 3, signal);
      const outcome = await this.queue.settle({ extend: [{ receipt }] }, signal, leaseMs / 4);
      if (outcome === 'lease-over' || outcome === 'lease-lost') throw new TidegateError(outcome, 'the lease has ended, so the job may be redelivered');
    }
  }

  private settle(acks: RecordAcks): Promise<string | undefined> {
    return this.queue.settle(acks, this.ending.signal);
  }
}
