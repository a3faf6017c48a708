// Writes records over the WebSocket, in order and without duplicates. Every retry of a request has the same idempotency
// key and the same bytes.

import { TidegateError } from '../errors.js';
import { abortable, keyExpiry, randomId, retry, withTimeout } from '../retry.js';
import { countUnwritten } from '../runtime.js';
import { byteLength, type Connection } from './connection.js';
import type { ClientFrame, NewRecord, NodeFrame, Produced, ProduceFields } from './frames.js';

/** With `ordered: false`, a request does not wait for earlier responses, so a retry can reorder records. */
export type ProduceOptions = ProduceFields & { ordered?: boolean };

export class Producer {
  private readonly pending = new Set<AbortController>();
  private pendingBytes = 0;
  /** For each queue of ordered requests, a promise that resolves when its last request has finished. */
  private readonly tails = new Map<string, Promise<void>>();

  constructor(private readonly connection: Connection) {}

  async produce(topic: string, records: NewRecord[], { ordered = true, ...fields }: ProduceOptions): Promise<Produced> {
    const idempotency_key = fields.idempotency_key ?? randomId();
    const count = records.length;
    countUnwritten(count);
    try {
      return await this.send({ ...fields, op: 'produce', topic, idempotency_key }, ordered ? topic : undefined, records);
    } finally {
      countUnwritten(-count);
    }
  }

  /** Sends a frame after the earlier frames of its `queue`, with retries. `content` holds records or parts. */
  async send<Answer extends NodeFrame>(frame: ClientFrame, queue?: string, content?: unknown[]): Promise<Answer> {
    const { settings } = this.connection;
    const json = content && (settings.stringify(content) ?? '[]');
    const bytes = byteLength(json ?? '');
    if (this.pending.size >= settings.produceQueue.requests || this.pendingBytes + bytes > settings.produceQueue.bytes) {
      throw new TidegateError('queue-full', 'the produceQueue limit is exceeded; await earlier requests or send less', this.pending.size > 0);
    }
    const stop = new AbortController();
    const expire = () => stop.abort(new TidegateError('timeout', 'the request timed out; the records may have been written'));
    let retryUntil: number | undefined;
    let keyTimer: ReturnType<typeof setTimeout> | undefined;
    const send = () =>
      retry(settings, stop.signal, () => {
        if (retryUntil === undefined) retryUntil = keyExpiry(settings);
        else if (Date.now() > retryUntil) expire();
        // A retry may wait for the next socket, and the process may be paused during that wait.
        else keyTimer ??= setTimeout(expire, retryUntil - Date.now());
        return this.connection.request(frame, stop.signal, json);
      });
    this.pending.add(stop);
    this.pendingBytes += bytes;
    try {
      const answer = abortable(queue === undefined ? send() : this.inTurn(queue, send), stop.signal);
      return (await withTimeout(answer, settings.timeoutMs, expire)) as Answer;
    } finally {
      clearTimeout(keyTimer);
      this.pending.delete(stop);
      this.pendingBytes -= bytes;
    }
  }

  abort(error: TidegateError): void {
    for (const stop of this.pending) stop.abort(error);
  }

  /** Sends one request at a time per queue, because the node could reject one as `overloaded` and write the next. */
  private inTurn<T>(queue: string, send: () => Promise<T>): Promise<T> {
    const answer = this.tails.get(queue)?.then(send) ?? send();
    const forget = () => {
      if (this.tails.get(queue) === tail) this.tails.delete(queue);
    };
    const tail = answer.then(forget, forget);
    this.tails.set(queue, tail);
    return answer;
  }
}
