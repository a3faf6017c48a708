// The error types that the client throws.

import type { Problem } from './types.js';

/**
 * A request failed. `code` is the error code that the node returned, or one of the client's own: `unreachable`,
 * `timeout`, `unexpected-response`, `token-failed`, `closed`, `queue-full`, `frame-too-large` and `socket-closed`.
 */
export class TidegateError extends Error {
  override name = 'TidegateError';
  /** Whether the HTTP request may have taken effect despite the error. */
  mayHaveEffect = false;

  constructor(readonly code: string, readonly detail: string, readonly retryable = false, options?: ErrorOptions) {
    super(`${code}: ${detail}`, options);
  }
}

/** The node rejected a request or ended a subscription. `problem` holds the node's error response. */
export class ProblemError extends TidegateError {
  override name = 'ProblemError';

  constructor(readonly problem: Problem) {
    super(problem.code, problem.detail, problem.retryable);
    this.mayHaveEffect = problem.side_effects !== 'none';
  }
}

/**
 * Close codes after which the client does not reconnect. 4403, 4409 and 4410 are not listed because they end only a
 * subscription, through its `error` frame, and a later request can open a new socket.
 */
const FINAL_CLOSE_CODES = [1002, 1007, 1009, 4400];

/** The WebSocket was closed. If the node sent an error for the socket, that error is the `cause`. */
export class SocketError extends TidegateError {
  override name = 'SocketError';

  constructor(readonly closeCode: number, reason: string, cause?: Error) {
    super('socket-closed', `${closeCode} ${cause?.message ?? reason}`, !FINAL_CLOSE_CODES.includes(closeCode), { cause });
  }
}

export function isRetryable(error: unknown): error is TidegateError {
  return error instanceof TidegateError && error.retryable;
}

export function hasCode(error: unknown, ...codes: string[]): error is TidegateError {
  return error instanceof TidegateError && codes.includes(error.code);
}
