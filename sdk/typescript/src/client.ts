// The client over HTTP.

import type { Api } from './api.js';
import { isRetryable } from './errors.js';
import { Follower, type FollowOptions } from './follow.js';
import { type Batch, GroupMember, type GroupOptions } from './group.js';
import { type Options, type Settings, settle } from './options.js';
import { type Delivery, Producer } from './producer.js';
import { decode, encode, type Job, parsing, type RecordOptions, type TopicRecord } from './records.js';
import { report, retry } from './retry.js';
import { Transaction } from './transaction.js';
import { apiOf } from './transport.js';
import { type Handler, type Queue, Worker } from './worker.js';

const RECEIVE_MS = 20_000;

export type WorkOptions = {
  /** The number of handlers that run at a time. The default is 1. */
  concurrency?: number;
  /** The length of leases, in place of the queue's. */
  lease_ms?: number;
};

type Fill<T> = (transaction: Transaction) => T | Promise<T>;

interface Reader<Item> {
  next(): Promise<Item | undefined>;
  interrupt(): void;
  close(): Promise<void>;
}

export class Tidegate {
  /** One function for each operation of the API, such as `ensureTopic`. */
  readonly api: Api;
  private readonly settings: Settings;
  private readonly producer: Producer;
  /** The readers and the workers. */
  private readonly open = new Set<{ close(): Promise<void> }>();

  /** `servers` are addresses, in a list or with commas. Each is the part of a URL before `/v1`. */
  constructor(servers: string | string[] = 'http://127.0.0.1:8080', options: Options = {}) {
    this.settings = settle(servers, { backoff: { minMs: 20, maxMs: 2_000 }, ...options });
    this.api = apiOf(this.settings);
    this.producer = new Producer(this.api, this.settings.produceQueue.bytes);
  }

  /**
   * Adds a record to its batch, which is written once and in order. Bytes are stored as they are, a string as text,
   * `null` as a tombstone, and anything else as JSON. If the record fails, awaiting the result throws its error, or
   * else the next `produce`, `flush` or `close`.
   */
  produce(topic: string, value: unknown, options?: RecordOptions): Delivery {
    return this.producer.add(topic, encode(this.settings, value, options));
  }

  /** Waits until the records so far are written. */
  flush(): Promise<void> {
    return this.producer.flush();
  }

  /** Reads as a member of a group. A record is committed after the loop has asked for the next one. */
  async *consume<Value = any>(topics: string | string[], options: GroupOptions): AsyncGenerator<TopicRecord<Value>, void> {
    for await (const batch of this.batches<Value>(topics, options)) {
      for (const record of batch.records) {
        if (options.signal?.aborted || batch.isClosed) return;
        if (batch.isLost) break;
        yield record;
        batch.handled++;
      }
    }
  }

  /** As `consume`, with the records of one poll at a time. */
  batches<Value = any>(topics: string | string[], options: GroupOptions): AsyncGenerator<Batch<Value>, void> {
    return this.read(new GroupMember(this.settings, this.api, this.producer, [topics].flat(), options), options.signal);
  }

  /** Reads all partitions without a group, and then waits for new records. */
  async *follow<Value = any>(topic: string, options: FollowOptions = {}): AsyncGenerator<TopicRecord<Value>, void> {
    for await (const records of this.read(new Follower(this.settings, topic, options), options.signal)) {
      for (const record of records) {
        if (options.signal?.aborted) return;
        yield record;
      }
    }
  }

  /** Runs a handler for each job of a queue. Await `done` of the result, or its error is an unhandled rejection. */
  work<Value = any>(queue: string, handler: Handler<Job<Value>>, options: WorkOptions = {}): Worker<Job<Value>> {
    const { concurrency = 1, lease_ms } = options;
    const worker: Worker<Job> = new Worker(this.queue(queue, lease_ms), handler, concurrency, () => this.open.delete(worker));
    this.open.add(worker);
    return worker;
  }

  /** Commits what `fill` adds to the transaction, unless it throws. Returns its result. */
  transaction<T>(fill: Fill<T>): Promise<T>;
  /** Also commits a batch of a group. If the transaction fails, try another one, or the group gets the batch again. */
  transaction<T>(batch: Batch, fill: Fill<T>): Promise<T>;
  transaction<T>(first: Batch | Fill<T>, fill = first as Fill<T>): Promise<T> {
    const batch = typeof first === 'function' ? undefined : first;
    return Transaction.run(this.settings, this.api, batch, async (transaction) => {
      const result = await fill(transaction);
      await this.flush();
      return result;
    });
  }

  /** Leaves the groups, lets the running handlers finish, and waits until all records are written. */
  async close(): Promise<void> {
    try {
      await Promise.all([...this.open].map((it) => it.close()));
    } finally {
      await this.producer.close();
    }
  }

  private async *read<Item>(reader: Reader<Item>, signal?: AbortSignal): AsyncGenerator<Item, void> {
    const interrupt = () => reader.interrupt();
    signal?.addEventListener('abort', interrupt);
    if (signal?.aborted) interrupt();
    this.open.add(reader);
    try {
      for (let item; (item = await reader.next()); ) yield item;
    } finally {
      signal?.removeEventListener('abort', interrupt);
      await reader.close().finally(() => this.open.delete(reader));
    }
  }

  private queue(queue: string, lease_ms?: number): Queue<Job> {
    const { api, settings, producer } = this;
    const path = { queue };
    let isKnown = false;
    return {
      async receive(max_records, key, signal) {
        // A wrong address or name is an error at the start. Later, the worker waits for the cluster.
        isKnown ||= Boolean(await api.getQueue({ path, signal }));
        const body = { max_records, lease_ms, max_wait_ms: RECEIVE_MS, worker: settings.name };
        const request = { path, body, headers: { 'Idempotency-Key': key }, signal, parse: parsing(settings) };
        const received = await retry(settings, signal, () => api.receiveRecords(request));

        const records = received.records.map((json) => {
          const { topic, id, delivery, receipt } = json;
          return { ...decode(topic, json), queue, id, delivery: delivery!, receipt: receipt! };
        });
        return { records, lease_ms: received.lease_ms };
      },

      async settle(body, signal, answerMs) {
        try {
          return (await api.settleRecords({ path, body, signal, answerMs })).results[0]?.outcome;
        } catch (error) {
          // An outage must not keep the worker from ending. The job comes again.
          if (!isRetryable(error)) throw error;
          report(settings, error);
        }
      },

      // The results of a job are written before it is acknowledged.
      watch: () => producer.watch(),
    };
  }
}
