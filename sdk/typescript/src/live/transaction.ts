// Transactions over the WebSocket. Their frames use the same retries and limits as `produce`.

import { checkOptions } from '../options.js';
import { randomId } from '../retry.js';
import type * as Frames from './frames.js';
import type { Producer } from './producer.js';

/** One transaction request: records to write, offsets of a group without members, and queue jobs to acknowledge. */
export type Step = { produce?: Frames.Part[]; group?: Frames.GroupOffsets; queue?: Frames.QueueAcks };

/** The prefix of the request queues that order transaction frames. No topic name can start with it. */
const QUEUE = '#';

export function execute(producer: Producer, step: Step, fields: Frames.ExecuteFields) {
  const { produce, group, queue } = checked(step);
  const idempotency_key = fields.idempotency_key ?? randomId();
  return write<Frames.Committed>(producer, { ...fields, op: 'execute', group, queue, idempotency_key }, QUEUE, produce);
}

/**
 * A transaction that spans several requests, which run in order. If the socket closes before the commit, the node
 * aborts the transaction.
 */
export class Transaction {
  private steps = 0;

  constructor(private readonly producer: Producer, readonly id: string) {}

  /** Writes the next step. A failed step is still counted, so the transaction cannot commit without it. */
  async step(step: Step): Promise<Frames.ProducedPart[]> {
    const number = this.steps++;
    const { produce, group, queue } = checked(step);
    const frame = { op: 'step', transaction_id: this.id, step: number, group, queue } as const;
    return (await write<Frames.Stepped>(this.producer, frame, QUEUE + this.id, produce)).produced;
  }

  /**
   * Commits the transaction. Rejects with `transaction-aborted` if it was aborted, or with `sequence-gap` if a step is
   * missing. After a `timeout`, call `commit` again.
   */
  commit(): Promise<Frames.Committed> {
    return this.producer.send({ op: 'commit', transaction_id: this.id, steps: this.steps }, QUEUE + this.id);
  }

  /** Aborts the transaction. Rejects with `transaction-committed` if it has already been committed. */
  abort(): Promise<Frames.Aborted> {
    return this.producer.send({ op: 'abort', transaction_id: this.id }, QUEUE + this.id);
  }
}

function checked(step: Step): Step {
  checkOptions(step, ['produce', 'group', 'queue']);
  return step;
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
