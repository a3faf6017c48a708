// The Tidegate client for Node and browsers. `Tidegate` uses HTTP, and `LiveClient` uses a single WebSocket.

export type { Api } from './api.js';
export { Tidegate, type WorkOptions } from './client.js';
export { ProblemError, SocketError, TidegateError } from './errors.js';
export type { FollowOptions } from './follow.js';
export type { Batch, GroupOptions } from './group.js';
export type { HistoryOptions, Keys, KeyState, ListedKey } from './keys.js';
export { LiveClient } from './live/client.js';
export type * from './live/frames.js';
export type { JoinOptions, Member } from './live/member.js';
export type { ProduceOptions } from './live/producer.js';
export type { LiveJob } from './live/queue.js';
export type { Subscription } from './live/subscription.js';
export type { Step, Transaction as LiveTransaction } from './live/transaction.js';
export type { Options, Socket } from './options.js';
export type { Delivery } from './producer.js';
export type { Job, MissingRecords, RecordOptions, TopicRecord } from './records.js';
export type { TokenSource } from './token.js';
export type { Transaction } from './transaction.js';
export type { CallOptions } from './operation.js';
export type * as types from './types.js';
export { type Handler, Reject, RetryAfter, type Worker } from './worker.js';
