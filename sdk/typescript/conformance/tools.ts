// The tools of the conformance script: assertions, calls over HTTP, and a client whose frames can be seen and changed.

import { type Item, LiveClient, TidegateError, type LiveRecord, type NewRecord, type Options, type Socket } from '../src/index.js';

/** `key` is the administrator's key, if the node at `url` needs credentials. */
type Target = { url: string; key?: string };
export type Setup = Target & { origin: string; foreignOrigin: string; guarded: Target; only: string };
type Frame = Record<string, any>;

export const range = (from: number, to: number) => Array.from({ length: to - from }, (_, index) => from + index);
export const numbered = (from: number, to: number) => range(from, to).map((value) => ({ value }));
export const values = (records: { value?: unknown }[]) => records.map((record) => record.value);

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list = [];
  for await (const item of items) list.push(item);
  return list;
}

export function equal(got: unknown, wanted: unknown): void {
  const [left, right] = [got, wanted].map((it) => String(JSON.stringify(it)));
  if (left !== right) throw new Error(`got ${left?.slice(0, 300)}, wanted ${right?.slice(0, 300)}`);
}

/** A promise, and the function that resolves it. */
export function event() {
  let happen = () => {};
  return { happened: new Promise<void>((resolve) => (happen = resolve)), happen: () => happen() };
}

export async function fails(call: Promise<unknown>, code: string): Promise<TidegateError> {
  const error = await call.then(() => 'success', (error) => error);
  equal(error instanceof TidegateError ? error.code : String(error), code);
  return error;
}

/** The next item of a kind. Only items without records are skipped. */
export async function next<Op extends Item['op']>(feed: AsyncIterable<Item>, op: Op): Promise<Extract<Item, { op: Op }>> {
  for (;;) {
    const { value, done } = await feed[Symbol.asyncIterator]().next();
    if (value?.op === op) return value;
    if (done || value.op === 'records' || value.op === 'gap') equal(value, op);
  }
}

export async function take(feed: AsyncIterable<Item>, count: number): Promise<LiveRecord[]> {
  const records = [];
  while (records.length < count) records.push(...(await next(feed, 'records')).records);
  return records;
}

export async function control(setup: Setup, name: 'cut' | 'restart' | 'say' | 'end', body = ''): Promise<void> {
  await (await fetch(`${setup.origin}/control/${name}`, { method: 'POST', body })).text();
}

export type Cases = Record<string, (fixture: Fixture) => Promise<void>>;

/** A client with real sockets, and what has passed through them. */
export class Tap {
  readonly client: LiveClient;
  readonly sockets: Socket[] = [];
  readonly sent: Frame[] = [];
  readonly received: Frame[] = [];
  readonly retries: TidegateError[] = [];
  /** If these return `false`, the frame is lost. */
  onSend = (_frame: Frame) => true;
  onReceive = (_frame: Frame) => true;
  private wake = () => {};

  constructor(url: string, options: Options) {
    const tap = this;
    class Tapped extends WebSocket {
      constructor(url: string, protocol: string) {
        super(url, protocol);
        tap.sockets.push(this);
        this.addEventListener('message', (event) => {
          const frame = JSON.parse(event.data);
          tap.note(tap.received, frame);
          if (!tap.onReceive(frame)) event.stopImmediatePropagation();
        });
      }

      override send(text: string) {
        const frame = JSON.parse(text);
        tap.note(tap.sent, frame);
        if (tap.onSend(frame)) super.send(text);
      }
    }
    const onRetry = (error: TidegateError) => this.note(this.retries, error);
    this.client = new LiveClient(url, { WebSocket: Tapped, backoff: { minMs: 5, maxMs: 100 }, onRetry, ...options });
  }

  get records(): number {
    return this.received.flatMap((frame) => frame.records ?? []).length;
  }

  count(op: string): number {
    return this.received.filter((frame) => frame.op === op).length;
  }

  async until(holds: () => unknown): Promise<void> {
    while (!holds()) await new Promise<void>((resolve) => (this.wake = () => setTimeout(resolve)));
  }

  /** Returns after two rounds of the node, in which it could send what it has credit for. */
  async roundTrips(): Promise<void> {
    for (const _ of range(0, 2)) await fails(this.client.subscribe('missing'), 'topic-not-found');
  }

  /** Gives the client a frame that the node has not sent. */
  inject(frame: Frame): void {
    this.sockets.at(-1)?.onmessage?.({ data: JSON.stringify(frame) });
  }

  /** Breaks the socket in place of the next frame of a kind. */
  breakAt(op: string): void {
    this.onReceive = (frame) => {
      if (frame.op !== op) return true;
      this.onReceive = () => true;
      this.sockets.at(-1)?.onerror?.({});
      return false;
    };
  }

  private note<T>(list: T[], entry: T): void {
    list.push(entry);
    this.wake();
  }
}

/** What a case works with. Its topic has two partitions, and its group has the same name. */
export class Fixture {
  readonly taps: Tap[] = [];
  readonly tap: Tap;
  readonly client: LiveClient;

  constructor(readonly setup: Setup, readonly topic: string) {
    this.tap = this.connect();
    this.client = this.tap.client;
  }

  connect = (options: Options = {}): Tap => {
    const tap = new Tap(this.setup.url, options);
    this.taps.push(tap);
    return tap;
  };

  http = async (method: string, path: string, body?: unknown): Promise<Frame> => {
    const headers = { 'content-type': 'application/json', ...(this.setup.key && { authorization: `Bearer ${this.setup.key}` }) };
    const response = await fetch(`${this.setup.url}/v1/${path}`, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${text}`);
    return JSON.parse(text || '{}');
  };

  write = (records: NewRecord[], partition = 0) => this.http('POST', `topics/${this.topic}/partitions/${partition}/records`, { records });
  stored = async () => values((await this.http('GET', `topics/${this.topic}/partitions/0/records?offset=0&max_records=10000`)).records);
  restart = (signal: 'SIGKILL' | 'SIGTERM') => control(this.setup, 'restart', signal);

  committed = async (): Promise<number> => {
    const { offsets } = await this.http('GET', `groups/${this.topic}/offsets`);
    return offsets.find((it: Frame) => it.partition === 0)?.next_offset ?? 0;
  };

  /** Cuts all connections, and waits until the first client has noticed. */
  cut = async (): Promise<void> => {
    const before = this.tap.retries.length;
    await control(this.setup, 'cut');
    await this.tap.until(() => this.tap.retries.length > before);
  };
}
