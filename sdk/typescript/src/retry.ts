// Helpers for retries: backoff, timeouts, abortable waits, and random ids.

import { isRetryable, type TidegateError, ProblemError, SocketError } from './errors.js';
import type { Settings } from './options.js';

/** How often a stopwatch checks that the process is running. Of a longer interval, only twice this time counts. */
const TICK_MS = 500;
/** Half of the time for which a node remembers an idempotency key by default. */
const KEY_MS = 300_000;

/**
 * Measures the time in which the program was able to run.
 *
 * Serverless platforms freeze a process between two calls, and browsers freeze pages. Such a pause says nothing about
 * the cluster, so it must not use up the timeout of a request.
 */
export class Stopwatch {
  private ms = 0;
  private readAt = Date.now();
  private readonly ticks = setInterval(() => this.elapsedMs(), TICK_MS);

  elapsedMs(): number {
    const now = Date.now();
    this.ms += Math.min(Math.abs(now - this.readAt), 2 * TICK_MS);
    this.readAt = now;
    return this.ms;
  }

  /** Starts a timeout that is extended once by the time of any pause. Returns a function that cancels the timeout. */
  timeout(ms: number, expire: () => void, mayExtend = true): () => void {
    const end = this.elapsedMs() + ms;
    const extend = () => (timer = setTimeout(expire, Math.max(0, end - this.elapsedMs())));
    let timer: ReturnType<typeof setTimeout> = setTimeout(mayExtend ? extend : expire, ms);
    return () => clearTimeout(timer);
  }

  close(): void {
    clearInterval(this.ticks);
  }
}

/** Calls `expire` if `work` takes longer than `ms`, not counting pauses of the process. */
export function withTimeout<T>(work: Promise<T>, ms: number, expire: () => void): Promise<T> {
  const watch = new Stopwatch();
  return work.finally(watch.timeout(ms, expire)).finally(() => watch.close());
}

/**
 * The wall-clock time after which a request that is first sent now must not be retried. Its idempotency key expires on
 * the node even while this process is paused.
 */
export function keyExpiry({ timeoutMs }: Settings): number {
  return Date.now() + Math.max(timeoutMs, KEY_MS);
}

/** The exponential backoff in ms. Half of it is random, so that a node's clients do not all retry at once. */
export function backoffMs({ backoff }: Settings, failures: number): number {
  return (Math.min(backoff.maxMs, backoff.minMs * 2 ** failures) * (1 + Math.random())) / 2;
}

/** The delay before a retry: the backoff, plus the wait that a `quota-exceeded` error asks for. */
export function pauseMs(settings: Settings, error: TidegateError, failures: number): number {
  const quotaMs = error instanceof ProblemError && error.code === 'quota-exceeded' ? Number(error.problem.retry_after_ms) || 0 : 0;
  return Math.min(quotaMs, settings.timeoutMs) + backoffMs(settings, failures);
}

/** The result of `promise`, or the reason of `signal` if that comes first. */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    if (signal.aborted) abort();
    signal.addEventListener('abort', abort);
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}

export function sleep(ms: number, signal: AbortSignal): Promise<void> {
  let timer: ReturnType<typeof setTimeout>;
  return abortable(new Promise<void>((resolve) => (timer = setTimeout(resolve, ms))), signal).finally(() => clearTimeout(timer));
}

/** The callback runs later, so that it cannot interrupt a change of the client's state. */
export function report(settings: Settings, error: TidegateError): void {
  queueMicrotask(() => settings.onRetry?.(error));
}

/** Repeats `attempt` while it fails with a retryable error, until `signal` aborts. */
export async function retry<T>(settings: Settings, signal: AbortSignal, attempt: () => Promise<T>): Promise<T> {
  for (let failures = 0; ; ) {
    signal.throwIfAborted();
    try {
      return await attempt();
    } catch (error) {
      if (signal.aborted || !isRetryable(error)) throw error;
      // The connection has its own backoff.
      if (error instanceof SocketError) continue;
      report(settings, error);
      await sleep(pauseMs(settings, error, failures++), signal);
    }
  }
}

/** An id that stays the same in all attempts. Pages without HTTPS lack `crypto.randomUUID`. */
export function randomId(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('');
}
