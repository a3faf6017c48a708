// Transactions. Their frames have the retries and the limits of `produce`.

import { randomId } from '../retry.js';
import type * as Frames from './frames.js';
import type { Producer } from './producer.js';

/** Records for any topics, the offsets of a group without members, and the receipts of a queue. */
export type Step = { produce?: Frames.Part[]; group?: Frames.GroupOffsets; queue?: Frames.QueueAcks };

/** No topic has this name, or begins with it. */
const QUEUE = '#';

export function execute(producer: Producer, { produce, group, queue }: Step, fields: Frames.ExecuteFields) {
  const idempotency_key = fields.idempotency_key ?? randomId();
  return write<Frames.Committed>(producer, { ...fields, op: 'execute', group, queue, idempotency_key }, QUEUE, produce);
}

/** A long transaction. Its calls run in order. If the socket ends before the commit, the node aborts it. */
export class Transaction {
  private steps = 0;

  constructor(private readonly producer: Producer, readonly id: string) {}

  /** Writes the next step. A failed step counts too, so the commit cannot leave it out. */
  async step({ produce, group, queue }: Step): Promise<Frames.ProducedPart[]> {
    const frame = { op: 'step', transaction_id: this.id, step: this.steps++, group, queue } as const;
    return (await write<Frames.Stepped>(this.producer, frame, QUEUE + this.id, produce)).produced;
  }

  /** Fails with `transaction-aborted`, or `sequence-gap` if a step is missing. After `timeout`, call it again. */
  commit(): Promise<Frames.Committed> {
    return this.producer.send({ op: 'commit', transaction_id: this.id, steps: this.steps }, QUEUE + this.id);
  }

  /** Fails with `transaction-committed`. */
  abort(): Promise<Frames.Aborted> {
    return this.producer.send({ op: 'abort', transaction_id: this.id }, QUEUE + this.id);
  }
}

/** Returns one result for each part, although the node may divide a part between frames. */
async function write<Answer extends Frames.Stepped | Frames.Committed>(
  producer: Producer,
  frame: Frames.ClientFrame,
  queue: string,
  parts: Frames.Part[] = [],
): Promise<Answer> {
  // The program may change the parts during the wait.
  const sent = parts.map(({ topic, records }) => ({ topic, count: records.length }));
  const answer = await producer.send<Answer>(frame, queue, parts);

  const results = answer.produced.flatMap((part) => part.results);
  return { ...answer, produced: sent.map(({ topic, count }) => ({ topic, results: results.splice(0, count) })) };
}
