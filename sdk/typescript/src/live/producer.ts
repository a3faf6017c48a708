// Writes records once and in order. A request keeps its idempotency key and its bytes in all attempts.

import { TidegateError } from '../errors.js';
import { abortable, randomId, retry } from '../retry.js';
import { byteLength, type Connection } from './connection.js';
import type { ClientFrame, NewRecord, NodeFrame, Produced, ProduceFields } from './frames.js';

/**
 * With `ordered: false`, a request does not wait for the answers to earlier ones. A retry can then change their order.
 */
export type ProduceOptions = ProduceFields & { ordered?: boolean };

export class Producer {
  private readonly pending = new Set<AbortController>();
  private pendingBytes = 0;
  /** For each queue of ordered requests: the end of the last one. */
  private readonly tails = new Map<string, Promise<void>>();

  constructor(private readonly connection: Connection) {}

  async produce(topic: string, records: NewRecord[], { ordered = true, ...fields }: ProduceOptions): Promise<Produced> {
    const idempotency_key = fields.idempotency_key ?? randomId();
    return this.send({ ...fields, op: 'produce', topic, idempotency_key }, ordered ? topic : undefined, records);
  }

  /** Repeats a frame until it is answered, after the earlier ones of its `queue`. `content` has records or parts. */
  async send<Answer extends NodeFrame>(frame: ClientFrame, queue?: string, content?: unknown[]): Promise<Answer> {
    const { settings } = this.connection;
    const json = content && (settings.stringify(content) ?? '[]');
    const bytes = byteLength(json ?? '');
    if (this.pending.size >= settings.produceQueue.requests || this.pendingBytes + bytes > settings.produceQueue.bytes) {
      throw new TidegateError('queue-full', 'wait for the answers to earlier records', this.pending.size > 0);
    }
    const stop = new AbortController();
    const expire = () => stop.abort(new TidegateError('timeout', 'no answer has come in time; the records may be written'));
    const timer = setTimeout(expire, settings.timeoutMs);
    const deadline = Date.now() + settings.timeoutMs;
    const send = () =>
      retry(settings, stop.signal, () => {
        // Timers stand still while a computer sleeps, but the node forgets the key.
        if (Date.now() > deadline) expire();
        return this.connection.request(frame, stop.signal, json);
      });
    this.pending.add(stop);
    this.pendingBytes += bytes;
    try {
      return (await abortable(queue === undefined ? send() : this.inTurn(queue, send), stop.signal)) as Answer;
    } finally {
      clearTimeout(timer);
      this.pending.delete(stop);
      this.pendingBytes -= bytes;
    }
  }

  abort(error: TidegateError): void {
    for (const stop of this.pending) stop.abort(error);
  }

  /** The node can refuse one request as `overloaded` and write the next. So a queue has one request in flight. */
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
