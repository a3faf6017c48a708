// The errors of the client.

import type { Problem } from './types.js';

/**
 * A call has failed. `code` is that of the node's problem, or one of the client's own: `unreachable`, `timeout`,
 * `bad-answer`, `token-failed`, `closed`, `queue-full`, `frame-too-large` and `socket-closed`.
 */
export class TidegateError extends Error {
  override name = 'TidegateError';
  /** Whether a request over HTTP may have been carried out all the same. */
  mayHaveEffect = false;

  constructor(readonly code: string, readonly detail: string, readonly retryable = false, options?: ErrorOptions) {
    super(`${code}: ${detail}`, options);
  }
}

/** The node has refused a request, or has ended a subscription. */
export class ProblemError extends TidegateError {
  override name = 'ProblemError';

  constructor(readonly problem: Problem) {
    super(problem.code, problem.detail, problem.retryable);
    this.mayHaveEffect = problem.side_effects !== 'none';
  }
}

/**
 * After 4403, 4409 and 4410 only the subscription has ended, by its `error` frame. Another request can open a new
 * socket.
 */
const FINAL_CLOSE_CODES = [1002, 1007, 1009, 4400];

/** The socket has ended. If the node has sent a problem for the socket, that is the `cause`. */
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
