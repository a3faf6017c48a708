// The client's options and their defaults.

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
  /** The application's name, which appears in the node's log. */
  name?: string;
  /**
   * The maximum size of a WebSocket message from the node, from 32,768 bytes (the default) to 4 MiB. The content of
   * larger records is omitted from the message.
   */
  maxMessageBytes?: number;
  /** Whether omitted records are fetched over HTTP. The default is `true`. */
  fetchOmitted?: boolean;
  /** A custom JSON parser for responses with records. Only record values are taken from it, so offsets stay numbers. */
  parse?: (text: string) => unknown;
  /** A custom JSON serializer for records and transaction parts. */
  stringify?: (records: unknown) => string | undefined;
  /**
   * The initial and the maximum delay before a retry, in ms. The defaults are 100 and 10,000 for `LiveClient`, and 20
   * and 2,000 for `Tidegate`.
   */
  backoff?: { minMs: number; maxMs: number };
  /** The client reconnects if the node sends nothing for this many ms, even after a ping. The default is 30,000. */
  silenceMs?: number;
  /**
   * How long a request is retried, in ms, not counting the time for which the process is frozen. The default is
   * 120,000. It must be below `idempotency.window.ms`, or a late retry can create duplicates.
   */
  timeoutMs?: number;
  /** Set to `false` to send `api` requests without retries. */
  retries?: boolean;
  /**
   * Limits on pending writes: the number of `LiveClient.produce` requests that await a response, and the total size of
   * unwritten records. The defaults are 1,024 and 32 MiB. Beyond a limit, `produce` fails with `queue-full`.
   */
  produceQueue?: { requests: number; bytes: number };
  /** Called with each error that the client recovers from automatically. */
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
      if (username || !/^(http|ws)s?:/.test(origin)) throw new TypeError('each server must be an address without a password, such as http://127.0.0.1:8080');
      return origin.replace(/^ws/, 'http') + pathname.replace(/\/+$/, '');
    });
    if (this.all.length === 0) throw new TypeError('at least one server address is required');
  }

  get current(): string {
    return this.all[this.place]!;
  }

  /** Fails over to the next server, unless another request has already done so. */
  skip(failed: string): void {
    if (failed === this.current) this.place = (this.place + 1) % this.all.length;
  }
}

/** Throws a `TypeError` for an option that is not in `known`, because ignoring it could return the wrong records. */
export function checkOptions<T extends object>(options: T, known: (keyof T & string)[]): void {
  const unknown = Object.keys(options).find((name) => !(known as string[]).includes(name));
  if (unknown !== undefined) throw new TypeError(`unknown option ${unknown}; the options are ${known.join(', ')}`);
}

export function settle(servers: string | string[], options: Options) {
  checkOptions(options, [
    'token', 'WebSocket', 'fetch', 'name', 'maxMessageBytes', 'fetchOmitted', 'parse', 'stringify', 'backoff',
    'silenceMs', 'timeoutMs', 'retries', 'produceQueue', 'onRetry',
  ]);
  const silenceMs = options.silenceMs ?? 30_000;
  return {
    ...options,
    servers: new Servers(servers),
    tokens: new Tokens(options.token, silenceMs),
    /** The highest metadata version seen in a response, and the time until which requests carry it. */
    metadata: { version: 0, until: 0 },
    fetchOmitted: options.fetchOmitted ?? true,
    stringify: options.stringify ?? JSON.stringify,
    backoff: options.backoff ?? { minMs: 100, maxMs: 10_000 },
    silenceMs,
    timeoutMs: options.timeoutMs ?? 120_000,
    produceQueue: options.produceQueue ?? { requests: 1_024, bytes: 32 << 20 },
  };
}
