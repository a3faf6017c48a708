// A transaction. It is collected in memory, and committed by one request.

import type { Api } from './api.js';
import { TidegateError } from './errors.js';
import type { Batch } from './group.js';
import type { Settings } from './options.js';
import { encode, type Job, type RecordOptions } from './records.js';

/** Only a part with a condition has a partition. */
type Part = { topic: string; partition?: number; expected_offset?: number; records: string[] };

/** Records, and the input that has led to them. All is committed, or nothing. */
export class Transaction {
  private readonly parts: Part[] = [];
  private readonly jobs: Job[] = [];

  private constructor(private readonly settings: Settings, private readonly batch?: Batch) {}

  /** Commits what `fill` adds, unless that throws. */
  static async run<T>(settings: Settings, api: Api, batch: Batch | undefined, fill: (transaction: Transaction) => Promise<T>): Promise<T> {
    const transaction = new Transaction(settings, batch);
    if (batch) batch.lacksResults = true;
    const result = await fill(transaction);
    await transaction.commit(api);
    if (batch) batch.lacksResults = false;
    return result;
  }

  /**
   * Lets the transaction fail with `offset-mismatch` if the partition has a record at or after `offset`. Call it before
   * you produce the records with that `partition`.
   */
  expect(topic: string, partition: number, offset: number): void {
    this.parts.unshift({ topic, partition, expected_offset: offset, records: [] });
  }

  /** Adds a record, as `Tidegate.produce` does. */
  produce(topic: string, value: unknown, options?: RecordOptions): void {
    let part = this.parts.find((it) => it.topic === topic && [undefined, options?.partition].includes(it.partition));
    const record = encode(this.settings, value, part?.partition === undefined ? options : { ...options, partition: undefined });
    if (!part) this.parts.push((part = { topic, records: [] }));
    part.records.push(record);
  }

  /** Acknowledges a job of a queue with the records. */
  ack(job: Job): void {
    if (this.jobs.some(({ queue }) => queue !== job.queue)) throw new TypeError('the jobs of a transaction belong to one queue');
    this.jobs.push(job);
  }

  private async commit(api: Api): Promise<void> {
    const { batch, jobs } = this;
    // A later addition then throws.
    for (const list of [jobs, this.parts, ...this.parts.map((part) => part.records)]) Object.freeze(list);
    if (batch?.isLost) throw new TidegateError('unknown-member', 'the batch may belong to another member now');

    const parts = this.parts.map(({ records, ...head }) => `${JSON.stringify(head).slice(0, -1)},"records":[${records.join(',')}]}`);
    const fields = [
      parts.length > 0 && `"produce":[${parts.join(',')}]`,
      batch && `"group":${JSON.stringify(batch.progress)}`,
      jobs[0] && `"queue":${JSON.stringify({ name: jobs[0].queue, ack: jobs.map((job) => job.receipt) })}`,
    ].filter(Boolean);
    if (fields.length > 0) await api.executeTransaction({ body: `{${fields.join(',')}}` });
  }
}
