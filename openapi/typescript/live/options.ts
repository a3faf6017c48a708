// The options of a client, and their defaults.

import type { LiveError } from './errors.js';
import { Tokens, type TokenSource } from './token.js';

/** The part of `WebSocket` that the client uses. Each implementation has its own types of events. */
export interface Socket {
  onopen: ((event: any) => void) | null;
  onmessage: ((event: any) => void) | null;
  onerror: ((event: any) => void) | null;
  onclose: ((event: any) => void) | null;
  send(text: string): void;
  close(code?: number): void;
}

export interface Options {
  /** A bearer token, or a function that returns a new one at each call. All tokens must belong to one principal. */
  token?: TokenSource;
  WebSocket?: new (url: string, protocol: string) => Socket;
  fetch?: (url: string, init: { signal: AbortSignal; headers: Record<string, string>; method?: string; body?: string }) => Promise<Response>;
  /** The name of the program, for the node's log. */
  name?: string;
  /** The largest message from the node: 32,768 (the default) to 4 MiB. Larger records are omitted. */
  maxMessageBytes?: number;
  /** Whether omitted records are fetched over HTTP. The default is `true`. */
  fetchOmitted?: boolean;
  /** Parses a text that contains records. Only their values are taken from the result, so offsets stay numbers. */
  parse?: (text: string) => unknown;
  /** Writes the records of `produce`, and the parts of a transaction, as JSON. */
  stringify?: (records: unknown) => string | undefined;
  /** The first and the longest wait before a retry, in ms. The defaults are 100 and 10,000. */
  backoff?: { minMs: number; maxMs: number };
  /** A socket is replaced if the node is silent for this time in spite of a ping, in ms. The default is 30,000. */
  silenceMs?: number;
  /** The time for `subscribe`, `join` and `produce`, in ms. The default is 120,000. It must be below `idempotency.window.ms`. */
  timeoutMs?: number;
  /** The most calls of `produce` without an answer, and their size. The defaults are 1,024 and 32 MiB. */
  produceQueue?: { requests: number; bytes: number };
  /** Gets each error from which the client recovers by itself. */
  onRetry?: (error: LiveError) => void;
}

export type Settings = ReturnType<typeof settle>;

export function settle(url: string, options: Options) {
  const { origin, pathname } = new URL(url, globalThis.location?.href);
  const WebSocket = options.WebSocket ?? globalThis.WebSocket;
  if (!WebSocket) throw new TypeError('there is no global WebSocket: pass the option WebSocket, or use node --experimental-websocket');
  return {
    ...options,
    base: origin.replace(/^ws/, 'http') + pathname.replace(/\/+$/, ''),
    WebSocket,
    tokens: new Tokens(options.token),
    fetch: options.fetch ?? globalThis.fetch,
    fetchOmitted: options.fetchOmitted ?? true,
    stringify: options.stringify ?? JSON.stringify,
    backoff: options.backoff ?? { minMs: 100, maxMs: 10_000 },
    silenceMs: options.silenceMs ?? 30_000,
    timeoutMs: options.timeoutMs ?? 120_000,
    produceQueue: options.produceQueue ?? { requests: 1_024, bytes: 32 << 20 },
  };
}
