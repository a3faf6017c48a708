// Helpers for retries: backoff, abortable waits, and random ids.

import { isRetryable, type TidegateError, ProblemError, SocketError } from './errors.js';
import type { Settings } from './options.js';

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
