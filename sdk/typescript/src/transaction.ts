// Transactions that are built in memory and committed with a single request.

import type { Api } from './api.js';
import { TidegateError } from './errors.js';
import type { Batch } from './group.js';
import type { Settings } from './options.js';
import { encode, type Job, type RecordOptions } from './records.js';

/** Only a part with a condition has a partition. */
type Part = { topic: string; partition?: number; expected_offset?: number; records: string[] };

/** Output records and the input that they were derived from, committed atomically. */
export class Transaction {
  private readonly parts: Part[] = [];
  private readonly jobs: Job[] = [];

  private constructor(private readonly settings: Settings, private readonly batch?: Batch) {}

  /** Commits everything that `fill` adds, unless `fill` throws. */
  static async run<T>(settings: Settings, api: Api, batch: Batch | undefined, fill: (transaction: Transaction) => Promise<T>): Promise<T> {
    const transaction = new Transaction(settings, batch);
    if (batch) batch.lacksResults = true;
    const result = await fill(transaction);
    await transaction.commit(api);
    if (batch) batch.lacksResults = false;
    return result;
  }

  /**
   * Makes the transaction fail with `offset-mismatch` if the partition has a record at or after `offset`. Call this
   * before you produce records to that `partition`.
   */
  expect(topic: string, partition: number, offset: number): void {
    this.parts.unshift({ topic, partition, expected_offset: offset, records: [] });
  }

  /**
   * Adds a record to the transaction. The arguments are the same as for `Tidegate.produce`. With `expected_key_end`,
   * the transaction fails with `key-changed` unless the key had this `key_end` before it.
   */
  produce(topic: string, value: unknown, given?: RecordOptions & { expected_key_end?: number }): void {
    const { expected_key_end, ...options } = given ?? {};
    let part = this.parts.find((it) => it.topic === topic && [undefined, options.partition].includes(it.partition));
    const record = encode(this.settings, value, part?.partition === undefined ? options : { ...options, partition: undefined }, expected_key_end);
    if (!part) this.parts.push((part = { topic, records: [] }));
    part.records.push(record);
  }

  /** Acknowledges a queue job as part of the transaction. */
  ack(job: Job): void {
    if (this.jobs.some(({ queue }) => queue !== job.queue)) throw new TypeError('all jobs in a transaction must come from the same queue');
    this.jobs.push(job);
  }

  private async commit(api: Api): Promise<void> {
    const { batch, jobs } = this;
    // Freeze the lists, so that adding to a finished transaction throws.
    for (const list of [jobs, this.parts, ...this.parts.map((part) => part.records)]) Object.freeze(list);
    if (batch?.isLost) throw new TidegateError('unknown-member', 'cannot commit the batch: its partitions may have been reassigned');

    const parts = this.parts.map(({ records, ...head }) => `${JSON.stringify(head).slice(0, -1)},"records":[${records.join(',')}]}`);
    const fields = [
      parts.length > 0 && `"produce":[${parts.join(',')}]`,
      batch && `"group":${JSON.stringify(batch.progress)}`,
      jobs[0] && `"queue":${JSON.stringify({ name: jobs[0].queue, ack: jobs.map((job) => job.receipt) })}`,
    ].filter(Boolean);
    if (fields.length > 0) await api.executeTransaction({ body: `{${fields.join(',')}}` });
  }
}
