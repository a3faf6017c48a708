// The HTTP client: producing, consumer groups, streams, queue workers and transactions.

import type { Api } from './api.js';
import { Follower, type FollowOptions } from './follow.js';
import { type Batch, GroupMember, type GroupOptions } from './group.js';
import { Keys } from './keys.js';
import { checkOptions, type Options, type Settings, settle } from './options.js';
import { type Delivery, Producer } from './producer.js';
import { decode, encode, type Job, parsing, type RecordOptions, type TopicRecord } from './records.js';
import { retry } from './retry.js';
import { Transaction } from './transaction.js';
import { apiOf } from './transport.js';
import { type Handler, type Queue, Worker } from './worker.js';

export type WorkOptions = {
  /** The maximum number of handlers that run concurrently. The default is 1. */
  concurrency?: number;
  /** The lease duration. Overrides the queue's setting. */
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
  /** Reads and writes single keys of a topic that has a key index. */
  readonly keys: Keys;
  private readonly settings: Settings;
  private readonly producer: Producer;
  /** The readers and the workers. */
  private readonly open = new Set<{ close(): Promise<void> }>();

  /** `servers` is an array or a comma-separated string of base URLs (the part before `/v1`). */
  constructor(servers: string | string[] = 'http://127.0.0.1:8080', options: Options = {}) {
    this.settings = settle(servers, { backoff: { minMs: 20, maxMs: 2_000 }, ...options });
    this.api = apiOf(this.settings);
    this.producer = new Producer(this.api, this.settings.produceQueue.bytes);
    this.keys = new Keys(this.settings, this.api, this.producer);
  }

  /**
   * Buffers a record to be sent in a batch. Records are written in order and without duplicates. Bytes are stored
   * unchanged, a string as text, `null` as a tombstone, and anything else as JSON. If the record cannot be written,
   * awaiting the result throws the error. If you do not await it, the next `produce`, `flush` or `close` throws it.
   */
  produce(topic: string, value: unknown, options?: RecordOptions): Delivery {
    return this.producer.add(topic, encode(this.settings, value, options));
  }

  /** Waits until all records produced so far have been written. */
  flush(): Promise<void> {
    return this.producer.flush();
  }

  /** Reads records in a consumer group. A record is committed only after the loop requests the next one. */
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

  /** Like `consume`, but yields the records of each poll as one batch. */
  batches<Value = any>(topics: string | string[], options: GroupOptions): AsyncGenerator<Batch<Value>, void> {
    return this.read(new GroupMember(this.settings, this.api, this.producer, [topics].flat(), options), options.signal);
  }

  /** Streams a topic's records without a consumer group, and keeps waiting for new records. */
  async *follow<Value = any>(topic: string, options: FollowOptions = {}): AsyncGenerator<TopicRecord<Value>, void> {
    for await (const records of this.read(new Follower(this.settings, topic, options), options.signal)) {
      for (const record of records) {
        if (options.signal?.aborted) return;
        yield record;
      }
    }
  }

  /**
   * Runs a handler for each job in a queue. Await the worker's `done` promise; otherwise a worker failure becomes an
   * unhandled rejection.
   */
  work<Value = any>(queue: string, handler: Handler<Job<Value>>, options: WorkOptions = {}): Worker<Job<Value>> {
    checkOptions(options, ['concurrency', 'lease_ms']);
    const { concurrency = 1, lease_ms } = options;
    // A job's output must be written before the job is acknowledged.
    const handle: Handler<Job> = (job, signal) => this.producer.runJob(() => handler(job, signal));
    const worker: Worker<Job> = new Worker(this.queue(queue, lease_ms), handle, concurrency, () => this.open.delete(worker));
    this.open.add(worker);
    return worker;
  }

  /** Atomically commits everything that `fill` adds, unless `fill` throws. Returns the result of `fill`. */
  transaction<T>(fill: Fill<T>): Promise<T>;
  /**
   * Also commits the offsets of a consumer group's batch. If the transaction fails, you can retry with a new one;
   * otherwise the batch is redelivered to the group.
   */
  transaction<T>(batch: Batch, fill: Fill<T>): Promise<T>;
  transaction<T>(first: Batch | Fill<T>, fill = first as Fill<T>): Promise<T> {
    const batch = typeof first === 'function' ? undefined : first;
    return Transaction.run(this.settings, this.api, batch, async (transaction) => {
      const result = await fill(transaction);
      await this.flush();
      return result;
    });
  }

  /** Leaves all consumer groups, lets running handlers finish, and waits until all buffered records are written. */
  async close(): Promise<void> {
    const closing = [...this.open].map((it) => it.close());
    try {
      // One failure must not close the producer while the handlers of another worker still use it.
      await Promise.allSettled(closing);
      await Promise.all(closing);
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
    const { api, settings } = this;
    const path = { queue };
    let isKnown = false;
    return {
      settings,

      async receive(fields, key, signal) {
        // Fail at startup on a wrong address or queue name. After that, the worker retries through outages.
        isKnown ||= Boolean(await api.getQueue({ path, signal }));
        const body = { ...fields, lease_ms, worker: settings.name };
        const request = { path, body, headers: { 'Idempotency-Key': key }, signal, parse: parsing(settings) };
        const received = await retry(settings, signal, () => api.receiveRecords(request));

        const records = received.records.map((json) => {
          const { topic, id, delivery, receipt } = json;
          return { ...decode(topic, json), queue, id, delivery: delivery!, receipt: receipt! };
        });
        return { records, lease_ms: received.lease_ms };
      },

      async settle(body, signal, responseTimeoutMs) {
        return (await api.settleRecords({ path, body, signal, responseTimeoutMs })).results[0]?.outcome;
      },
    };
  }
}
