// The WebSocket client: subscriptions, consumer groups, queues, producing and transactions over one socket.

import { TidegateError } from '../errors.js';
import { checkOptions, type Options, settle } from '../options.js';
import { type Handler, Worker } from '../worker.js';
import { Connection } from './connection.js';
import { Feed } from './feed.js';
import type { BeginFields, Begun, Committed, ExecuteFields, NewRecord, Produced, ReceiveFields, SubscribeFields } from './frames.js';
import { type JoinOptions, Member } from './member.js';
import { type ProduceOptions, Producer } from './producer.js';
import { type LiveJob, socketQueue } from './queue.js';
import { Subscription } from './subscription.js';
import { execute, type Step, Transaction } from './transaction.js';

// Options are checked here, because the node closes the whole socket if a frame has an unknown field.
const READ_FIELDS = [
  'credit', 'max_records', 'encoding', 'key', 'key_prefix', 'contains', 'header', 'filter', 'skip_expired',
] as const;
const BEGIN_FIELDS = ['timeout_ms', 'transactional_id', 'epoch'] as const;

export class LiveClient {
  private readonly connection: Connection;
  private readonly producer: Producer;
  private readonly feeds = new Set<Feed>();
  private readonly workers = new Set<Worker<LiveJob>>();

  /**
   * `servers` are base URLs (the part before `/v1`), such as `https://example.org/events`. The socket opens with the
   * first request.
   */
  constructor(servers: string | string[], options: Options = {}) {
    this.connection = new Connection(settle(servers, options));
    this.producer = new Producer(this.connection);
  }

  /**
   * Subscribes to a topic. Resolves once the start position is fixed, so no record written after that is missed.
   * Rejects with the node's error or with `timeout`.
   */
  async subscribe(topic: string, options: SubscribeFields = {}): Promise<Subscription> {
    checkOptions(options, [...READ_FIELDS, 'partitions', 'key_partition_only', 'from']);
    return this.start(new Subscription(this.connection, topic, options, (feed) => this.feeds.delete(feed)));
  }

  /** Joins a consumer group. Rejects with the node's error or with `timeout`. */
  async join(group: string, options: JoinOptions): Promise<Member> {
    checkOptions(options, [
      ...READ_FIELDS, 'member_id', 'cursor', 'topics', 'topic_regex', 'offset_reset', 'assignor', 'rack', 'instance_id',
      'takeover', 'client_id', 'session_timeout_ms', 'max_poll_interval_ms', 'ack',
    ]);
    return this.start(new Member(this.connection, group, options, (feed) => this.feeds.delete(feed)));
  }

  /**
   * Runs a handler for each job in a queue. Await the worker's `done` promise; otherwise a worker failure becomes an
   * unhandled rejection.
   */
  work(queue: string, handler: Handler<LiveJob>, options: ReceiveFields & { concurrency?: number } = {}): Worker<LiveJob> {
    checkOptions(options, ['concurrency', 'lease_ms', 'worker', 'encoding']);
    const { concurrency = 1, ...fields } = options;
    const calls = socketQueue(this.connection, queue, fields);
    const worker: Worker<LiveJob> = new Worker(calls, handler, concurrency, () => this.workers.delete(worker));
    this.workers.add(worker);
    return worker;
  }

  /**
   * Writes records without duplicates, and in the order of the calls for each topic. After a `timeout`, `closed`,
   * `socket-closed` or `unauthenticated` error, the records may or may not have been written.
   */
  async produce(topic: string, records: NewRecord[], options: ProduceOptions = {}): Promise<Produced> {
    checkOptions(options, ['partition', 'expected_offset', 'idempotency_key', 'timeout_ms', 'ordered']);
    return this.producer.produce(topic, records, options);
  }

  /**
   * Commits `step` as one transaction, without duplicates and in the order of the calls. The outcome is unknown after
   * the same errors as for `produce`.
   */
  async execute(step: Step, options: ExecuteFields = {}): Promise<Committed> {
    checkOptions(options, [...BEGIN_FIELDS, 'idempotency_key']);
    return execute(this.producer, step, options);
  }

  /** Starts a transaction that spans several requests. */
  async begin(options: BeginFields = {}): Promise<Transaction> {
    checkOptions(options, [...BEGIN_FIELDS]);
    const begun = await this.producer.send<Begun>({ ...options, op: 'begin' });
    return new Transaction(this.producer, begun.transaction_id);
  }

  /**
   * Lets the running handlers of workers finish. Then stops all subscriptions, leaves all groups, and closes the
   * socket. Pending requests fail with `closed`.
   */
  async close(): Promise<void> {
    if (this.workers.size > 0) await Promise.allSettled([...this.workers].map((worker) => worker.close()));

    const error = new TidegateError('closed', 'the client is closed');
    this.producer.abort(error);
    await Promise.all([...this.feeds].map((feed) => feed.close()));
    this.connection.drop(error);
  }

  private start<F extends Feed>(feed: F): Promise<F> {
    this.feeds.add(feed);
    return Feed.start(feed);
  }
}
