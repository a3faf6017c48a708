// The errors of the client.

import type { Problem } from './frames.js';

/** The client's own codes are `closed`, `timeout`, `queue-full`, `frame-too-large`, `fetch-failed`, `token-failed` and `socket-closed`. */
export class LiveError extends Error {
  override name = 'LiveError';

  constructor(readonly code: string, detail: string, readonly retryable = false, options?: ErrorOptions) {
    super(`${code}: ${detail}`, options);
  }
}

/** The node has refused a request, or has ended a subscription. */
export class ProblemError extends LiveError {
  override name = 'ProblemError';

  constructor(readonly problem: Problem & Record<string, unknown>) {
    super(problem.code, problem.detail, problem.retryable);
  }
}

/** After 4403, 4409 and 4410 only the subscription has ended, by its `error` frame. Another request can open a new socket. */
const FINAL_CLOSE_CODES = [1002, 1007, 1009, 4400];

/** The socket has ended. If the node has sent a problem for the socket, that is the `cause`. */
export class SocketError extends LiveError {
  override name = 'SocketError';

  constructor(readonly closeCode: number, reason: string, cause?: Error) {
    super('socket-closed', `${closeCode} ${cause?.message ?? reason}`, !FINAL_CLOSE_CODES.includes(closeCode), { cause });
  }
}

export function isRetryable(error: unknown): error is LiveError {
  return error instanceof LiveError && error.retryable;
}
