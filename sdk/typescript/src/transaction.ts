// A transaction. It is collected in memory, and committed by one request.

import type { Api } from './api.js';
import { TidegateError } from './errors.js';
import type { Batch } from './group.js';
import type { Settings } from './options.js';
import { encode, type Job, type RecordOptions } from './records.js';

/** Records, and the input that has led to them. All is committed, or nothing. */
export class Transaction {
  private readonly records = new Map<string, string[]>();
  private readonly jobs: Job[] = [];
  private batch?: Batch;

  private constructor(private readonly settings: Settings) {}

  /** Commits what `fill` adds, unless that throws. */
  static async run<T>(settings: Settings, api: Api, fill: (transaction: Transaction) => Promise<T>): Promise<T> {
    const transaction = new Transaction(settings);
    try {
      const result = await fill(transaction);
      await transaction.commit(api);
      return result;
    } catch (error) {
      // No poll may commit the batch without its results.
      if (transaction.batch) transaction.batch.isLost = true;
      throw error;
    }
  }

  /** Adds a record, as `Tidegate.produce` does. */
  produce(topic: string, value: unknown, options?: RecordOptions): void {
    const record = encode(this.settings, value, options);
    if (!this.records.get(topic)?.push(record)) this.records.set(topic, [record]);
  }

  /** Commits a batch of a group with the records. If the transaction fails, the group gets the batch again. */
  consume(batch: Batch): void {
    if (this.batch) throw new TypeError('a transaction has one batch');
    this.batch = batch;
  }

  /** Acknowledges a job of a queue with the records. */
  ack(job: Job): void {
    if (this.jobs.some(({ queue }) => queue !== job.queue)) throw new TypeError('the jobs of a transaction belong to one queue');
    this.jobs.push(job);
  }

  private async commit(api: Api): Promise<void> {
    const { batch, jobs } = this;
    if (batch?.isLost) throw new TidegateError('unknown-member', 'the batch may belong to another member now');

    const parts = [...this.records].map(([topic, records]) => `{"topic":${JSON.stringify(topic)},"records":[${records.join(',')}]}`);
    const fields = [
      parts.length > 0 && `"produce":[${parts.join(',')}]`,
      batch && `"group":${JSON.stringify(batch.progress)}`,
      jobs[0] && `"queue":${JSON.stringify({ name: jobs[0].queue, ack: jobs.map((job) => job.receipt) })}`,
    ].filter(Boolean);
    if (fields.length > 0) await api.executeTransaction({ body: `{${fields.join(',')}}` });
  }
}
