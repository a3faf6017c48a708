// Collects records into batches, and writes the batches without duplicates.
//
// To preserve order, each topic has at most one request in flight. Records added in the meantime form the next batch.

import type { Api } from './api.js';
import { hasCode, isRetryable, TidegateError } from './errors.js';
import type { ProduceResult } from './types.js';

/** Topics accept batches of up to 1 MiB by default. */
const BATCH_CHARACTERS = 900_000;
const BATCH_RECORDS = 5_000;
/** Errors that one bad record or an oversized batch can cause. The batch is then split, so that the rest succeeds. */
const CODES_OF_RECORDS = [
  'body-too-large',
  'malformed-body',
  'partition-not-found',
  'record-rejected',
  'record-too-large',
  'unknown-field',
  'validation-failed',
];

type Outcome = ProduceResult | Error;

/** A batch that has not received a response yet. */
class Pending {
  records: string[] = [];
  size = 0;
  /** The records whose outcome the program waits for. */
  readonly awaited = new Set<number>();
  answered: Outcome[] = [];
  finish!: (outcomes: Outcome[]) => void;
  readonly outcomes = new Promise<Outcome[]>((resolve) => (this.finish = resolve));

  /** The first error of a record that the program does not wait for. */
  unseen(): Error | undefined {
    return this.answered.find((outcome, index): outcome is Error => outcome instanceof Error && !this.awaited.has(index));
  }
}

/** The pending result of producing one record. Await it to get the partition and the offset, or the error. */
export class Delivery implements PromiseLike<ProduceResult> {
  constructor(private readonly batch: Pending, private readonly index: number) {}

  then<A = ProduceResult, B = never>(
    onWritten?: ((result: ProduceResult) => A | PromiseLike<A>) | null,
    onFailed?: ((error: any) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.batch.awaited.add(this.index);
    const result = this.batch.outcomes.then((outcomes) => {
      const outcome = outcomes[this.index]!;
      if (outcome instanceof Error) throw outcome;
      return outcome;
    });
    return result.then(onWritten, onFailed);
  }

  catch<B>(onFailed: (error: any) => B | PromiseLike<B>): Promise<ProduceResult | B> {
    return this.then(null, onFailed);
  }
}

export class Producer {
  /** The batches that are not sent yet. A topic is listed while they are being sent. */
  private readonly waiting = new Map<string, Pending[]>();
  private readonly pending = new Set<Pending>();
  private size = 0;
  /** Failed batches whose errors may not have been thrown to the application yet. */
  private readonly failed: Pending[] = [];
  /** The last error thrown from `failed`. The code that produced the record may not have seen it. */
  private lastThrown?: { error: Error };
  private isClosed = false;

  constructor(private readonly api: Api, private readonly sizeMax: number) {}

  /** Buffers a record. If an earlier record failed and its error was never thrown, throws that instead. */
  add(topic: string, record: string): Delivery {
    this.throwUnseen();
    if (this.isClosed) throw new TidegateError('closed', 'the client is closed');
    if (this.size >= this.sizeMax) throw new TidegateError('queue-full', 'the buffer is full; await flush() before producing more', true);

    let waiting = this.waiting.get(topic);
    if (!waiting) {
      this.waiting.set(topic, (waiting = []));
      queueMicrotask(() => void this.sendAll(topic));
    }
    let batch = waiting.at(-1);
    if (!batch || batch.size + record.length > BATCH_CHARACTERS || batch.records.length === BATCH_RECORDS) {
      waiting.push((batch = new Pending()));
      this.pending.add(batch);
    }

    batch.size += record.length;
    this.size += record.length;
    return new Delivery(batch, batch.records.push(record) - 1);
  }

  async flush(): Promise<void> {
    await Promise.all([...this.pending].map((batch) => batch.outcomes));
    this.throwUnseen();
  }

  /** Returns a variant of `flush` that also rethrows any error that another call throws from now on. */
  watch(): () => Promise<void> {
    const before = this.lastThrown;
    return async () => {
      await this.flush();
      if (this.lastThrown !== before) throw this.lastThrown!.error;
    };
  }

  close(): Promise<void> {
    this.isClosed = true;
    return this.flush();
  }

  private throwUnseen(): void {
    if (this.failed.length === 0) return;
    const error = this.failed.splice(0).map((batch) => batch.unseen()).find(Boolean);
    if (!error) return;
    this.lastThrown = { error };
    throw error;
  }

  private async sendAll(topic: string): Promise<void> {
    let outage: Error | undefined;
    for (let batch; (batch = this.waiting.get(topic)?.shift()); ) {
      const outcomes: Outcome[] = outage ? batch.records.map(() => outage!) : await this.send(topic, batch.records);
      // Fail the remaining batches too. Each would wait just as long, and writing one would break the order.
      const last = outcomes.at(-1);
      if (isRetryable(last)) outage = last;

      batch.answered = outcomes;
      const unseen = batch.unseen();
      if (unseen) {
        this.failed.push(batch);
        // Log the error too, because the application may never make another call that would throw it.
        console.error(`tidegate: records for ${topic} have failed: ${unseen.message}`);
      }
      this.size -= batch.size;
      this.pending.delete(batch);
      batch.records = [];
      batch.finish(outcomes);
    }
    this.waiting.delete(topic);
  }

  private async send(topic: string, records: string[]): Promise<Outcome[]> {
    try {
      const { results } = await this.api.produceRecords({ path: { topic }, body: `{"records":[${records.join(',')}]}` });
      if (results?.length === records.length) return results;
      throw Object.assign(new TidegateError('unexpected-response', 'the response lacks a result for some records'), { mayHaveEffect: true });
    } catch (error) {
      // The halves get new idempotency keys, so split only if no attempt can have written the records.
      const canSplit = records.length > 1 && hasCode(error, ...CODES_OF_RECORDS) && !error.mayHaveEffect;
      if (!canSplit) return records.map(() => error as Error);
    }

    const half = records.length >> 1;
    return [...(await this.send(topic, records.slice(0, half))), ...(await this.send(topic, records.slice(half)))];
  }
}
