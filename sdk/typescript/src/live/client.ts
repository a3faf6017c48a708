// The live client: subscriptions, groups, queues, producing and transactions on one socket.

import { TidegateError } from '../errors.js';
import { type Options, settle } from '../options.js';
import { type Handler, Worker } from '../worker.js';
import { Connection } from './connection.js';
import { Feed } from './feed.js';
import type { BeginFields, Begun, Committed, ExecuteFields, NewRecord, Produced, ReceiveFields, SubscribeFields } from './frames.js';
import { type JoinOptions, Member } from './member.js';
import { type ProduceOptions, Producer } from './producer.js';
import { type LiveJob, socketQueue } from './queue.js';
import { Subscription } from './subscription.js';
import { execute, type Step, Transaction } from './transaction.js';

export class LiveClient {
  private readonly connection: Connection;
  private readonly producer: Producer;
  private readonly feeds = new Set<Feed>();
  private readonly workers = new Set<Worker<LiveJob>>();

  /**
   * Each server is the part of a URL before `/v1`, such as `https://example.org/events`. The first request opens the
   * socket.
   */
  constructor(servers: string | string[], options: Options = {}) {
    this.connection = new Connection(settle(servers, options));
    this.producer = new Producer(this.connection);
  }

  /**
   * Follows a topic. Returns when the start is fixed, so that no later record is missed. Fails with a problem, or with
   * `timeout`.
   */
  async subscribe(topic: string, options: SubscribeFields = {}): Promise<Subscription> {
    return this.start(new Subscription(this.connection, topic, options, (feed) => this.feeds.delete(feed)));
  }

  /** Joins a consumer group. Fails with a problem, or with `timeout`. */
  async join(group: string, options: JoinOptions): Promise<Member> {
    return this.start(new Member(this.connection, group, options, (feed) => this.feeds.delete(feed)));
  }

  /** Runs a handler for each record of a queue. Await `done` of the result, or its error is an unhandled rejection. */
  work(queue: string, handler: Handler<LiveJob>, options: ReceiveFields & { concurrency?: number } = {}): Worker<LiveJob> {
    const { concurrency = 1, ...fields } = options;
    const calls = socketQueue(this.connection, queue, fields);
    const worker: Worker<LiveJob> = new Worker(calls, handler, concurrency, () => this.workers.delete(worker));
    this.workers.add(worker);
    return worker;
  }

  /**
   * Writes records once, after those of earlier calls for the topic. After `timeout`, `closed`, `socket-closed` or
   * `unauthenticated` they may be written.
   */
  produce(topic: string, records: NewRecord[], options: ProduceOptions = {}): Promise<Produced> {
    return this.producer.produce(topic, records, options);
  }

  /** Commits a whole step once, after those of earlier calls. Its outcome is unknown in the same cases as above. */
  execute(step: Step, options: ExecuteFields = {}): Promise<Committed> {
    return execute(this.producer, step, options);
  }

  /** Begins a long transaction. */
  async begin(options: BeginFields = {}): Promise<Transaction> {
    const begun = await this.producer.send<Begun>({ ...options, op: 'begin' });
    return new Transaction(this.producer, begun.transaction_id);
  }

  /**
   * Ends all subscriptions and workers, leaves the groups, and closes the socket. Calls without an answer fail with
   * `closed`.
   */
  async close(): Promise<void> {
    const error = new TidegateError('closed', 'the client is closed');
    this.producer.abort(error);
    for (const worker of this.workers) worker.abandon();
    await Promise.all([...this.feeds].map((feed) => feed.close()));
    this.connection.drop(error);
  }

  private start<F extends Feed>(feed: F): Promise<F> {
    this.feeds.add(feed);
    return Feed.start(feed);
  }
}
