// The options of a client, and their defaults.

import type { TidegateError } from './errors.js';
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
  fetch?: (url: string, init: RequestInit & { headers: Record<string, string> }) => Promise<Response>;
  /** The name of the program, for the node's log. */
  name?: string;
  /** The largest message from the node: 32,768 (the default) to 4 MiB. Larger records are omitted. */
  maxMessageBytes?: number;
  /** Whether omitted records are fetched over HTTP. The default is `true`. */
  fetchOmitted?: boolean;
  /** Parses a text that contains records. Only their values are taken from the result, so offsets stay numbers. */
  parse?: (text: string) => unknown;
  /** Writes records, and the parts of a transaction, as JSON. */
  stringify?: (records: unknown) => string | undefined;
  /** The first and the longest wait before a retry, in ms. The defaults are 100 and 10,000. */
  backoff?: { minMs: number; maxMs: number };
  /** A socket is replaced if the node is silent for this time in spite of a ping, in ms. The default is 30,000. */
  silenceMs?: number;
  /** The time for which a call is repeated, in ms. The default is 120,000. It must be below `idempotency.window.ms`. */
  timeoutMs?: number;
  /** With `false`, the calls of `api` are sent once. */
  retries?: boolean;
  /**
   * The most calls of the socket's `produce` without an answer, and the size of all unwritten records. The defaults are
   * 1,024 and 32 MiB.
   */
  produceQueue?: { requests: number; bytes: number };
  /** Gets each error from which the client recovers by itself. */
  onRetry?: (error: TidegateError) => void;
}

export type Settings = ReturnType<typeof settle>;

/** The servers of a cluster. Each is the part of a URL before `/v1`. */
export class Servers {
  readonly all: string[];
  private place = 0;

  constructor(servers: string | string[]) {
    const page = globalThis.location?.href;
    this.all = (typeof servers === 'string' ? servers.split(',') : servers).map((address) => {
      const isBare = /^[^/]+:\d+(\/|$)/.test(address.trim());
      const { origin, pathname, username } = new URL(isBare ? `http://${address.trim()}` : address, page);
      if (username || !/^(http|ws)s?:/.test(origin)) throw new TypeError('a server is an address without a password, such as http://127.0.0.1:8080');
      return origin.replace(/^ws/, 'http') + pathname.replace(/\/+$/, '');
    });
    if (this.all.length === 0) throw new TypeError('a client needs a server');
  }

  get current(): string {
    return this.all[this.place]!;
  }

  /** Goes on with the next server, unless another call has done so already. */
  skip(failed: string): void {
    if (failed === this.current) this.place = (this.place + 1) % this.all.length;
  }
}

export function settle(servers: string | string[], options: Options) {
  const silenceMs = options.silenceMs ?? 30_000;
  return {
    ...options,
    servers: new Servers(servers),
    tokens: new Tokens(options.token, silenceMs),
    /** The highest version of the metadata that an answer has had, and until when it is sent on. */
    metadata: { version: 0, until: 0 },
    fetchOmitted: options.fetchOmitted ?? true,
    stringify: options.stringify ?? JSON.stringify,
    backoff: options.backoff ?? { minMs: 100, maxMs: 10_000 },
    silenceMs,
    timeoutMs: options.timeoutMs ?? 120_000,
    produceQueue: options.produceQueue ?? { requests: 1_024, bytes: 32 << 20 },
  };
}
