// Collects records into batches, and writes the batches without duplicates.
//
// To preserve order, each topic has at most one request in flight. Records added in the meantime form the next batch.

import type { Api } from './api.js';
import { hasCode, isRetryable, ProblemError, TidegateError } from './errors.js';
import { countUnwritten, newAsyncContext } from './runtime.js';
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
  'validation-failed',
];

type Outcome = ProduceResult | Error;

/** A batch that has not received a response yet. */
class Pending {
  records: string[] = [];
  size = 0;
  /** The records whose outcome the program waits for. */
  readonly awaited = new Set<number>();
  /** For each record that a job's handler has produced, where its error is reported. */
  readonly jobs = new Map<number, Errors>();
  finish!: (outcomes: Outcome[]) => void;
  readonly outcomes = new Promise<Outcome[]>((resolve) => (this.finish = resolve));
}

type Failure = { batch: Pending; index: number; error: Error };

const isUnseen = ({ batch, index }: Failure) => !batch.awaited.has(index);

/** The failed records of one job, or of the rest of the application. */
class Errors {
  readonly failures: Failure[] = [];
  /** The last failure that `throwUnseen` has thrown. The code that produced the record may not have seen it. */
  lastThrown?: Failure;
  hasEnded = false;

  throwUnseen(): void {
    const unseen = this.failures.length > 0 && this.failures.splice(0).find(isUnseen);
    if (!unseen) return;
    this.lastThrown = unseen;
    throw unseen.error;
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
  /** The errors of records that were produced outside a job's handler. */
  private readonly shared = new Errors();
  private readonly job = newAsyncContext<Errors>();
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
    countUnwritten(1);
    const index = batch.records.push(record) - 1;
    const job = this.currentJob();
    if (job) batch.jobs.set(index, job);
    return new Delivery(batch, index);
  }

  async flush(): Promise<void> {
    await Promise.all([...this.pending].map((batch) => batch.outcomes));
    this.throwUnseen();
  }

  /** Returns a variant of `flush` that also rethrows any error that another call throws from now on. */
  watch(): () => Promise<void> {
    const before = this.shared.lastThrown;
    return async () => {
      await this.flush();
      const { lastThrown } = this.shared;
      const thrown = this.currentJob()?.lastThrown ?? (lastThrown !== before && lastThrown);
      if (thrown) throw thrown.error;
    };
  }

  /**
   * Runs a job's handler, and waits until the job's records are written. Their errors fail only this job. If the
   * runtime cannot tell which handler has produced a failed record, all running jobs fail.
   */
  async runJob(handle: () => unknown): Promise<void> {
    const errors = new Errors();
    const run = async () => {
      const confirm = this.watch();
      await handle();
      await confirm();
    };
    await (this.job?.run(errors, run) ?? run()).finally(() => (errors.hasEnded = true));
  }

  close(): Promise<void> {
    this.isClosed = true;
    return this.flush();
  }

  private currentJob(): Errors | undefined {
    const errors = this.job?.getStore();
    return errors?.hasEnded ? undefined : errors;
  }

  private throwUnseen(): void {
    this.currentJob()?.throwUnseen();
    this.shared.throwUnseen();
  }

  private async sendAll(topic: string): Promise<void> {
    let outage: Error | undefined;
    for (let batch; (batch = this.waiting.get(topic)?.shift()); ) {
      const outcomes: Outcome[] = outage ? batch.records.map(() => outage!) : await this.send(topic, batch.records);
      // Fail the remaining batches too. Each would wait just as long, and writing one would break the order.
      const last = outcomes.at(-1);
      if (isRetryable(last)) outage = last;

      this.finish(topic, batch, outcomes);
    }
    this.waiting.delete(topic);
  }

  private finish(topic: string, batch: Pending, outcomes: Outcome[]): void {
    const failures = outcomes.flatMap((error, index) => (error instanceof Error ? [{ batch, index, error }] : []));
    const unseen = failures.filter(isUnseen);
    for (const failure of unseen) (batch.jobs.get(failure.index) ?? this.shared).failures.push(failure);
    // Log the error too, because the application may never make another call that would throw it.
    if (unseen[0]) console.error(`tidegate: records for ${topic} have failed: ${unseen[0].error.message}`);

    this.size -= batch.size;
    this.pending.delete(batch);
    countUnwritten(-batch.records.length);
    batch.records = [];
    batch.finish(outcomes);
  }

  private async send(topic: string, records: string[]): Promise<Outcome[]> {
    try {
      const { results } = await this.api.produceRecords({ path: { topic }, body: `{"records":[${records.join(',')}]}` });
      if (results?.length === records.length) return results;
      throw Object.assign(new TidegateError('unexpected-response', 'the response lacks a result for some records'), { mayHaveEffect: true });
    } catch (error) {
      // The halves get new idempotency keys, so split only if no attempt can have written the records.
      const canSplit = records.length > 1 && mayConcernOneRecord(error) && !error.mayHaveEffect;
      if (!canSplit) return records.map(() => error as Error);
    }

    const half = records.length >> 1;
    return [...(await this.send(topic, records.slice(0, half))), ...(await this.send(topic, records.slice(half)))];
  }
}

function mayConcernOneRecord(error: unknown): error is TidegateError {
  // A `forbidden` error without an operation comes from a scoped token's rule for keys or headers.
  const breaksRule = error instanceof ProblemError && error.code === 'forbidden' && !error.problem.operation;
  return breaksRule || hasCode(error, ...CODES_OF_RECORDS);
}
