// Types for the `tidegate.v1.json` frames that this client uses. A test compares them with the OpenAPI document.

import type { Problem } from '../types.js';

export type Header = { name: string; value?: string; base64?: string };
type Content = { key?: string; key_base64?: string; headers?: Header[] } & Value;
type Value = { value?: unknown; text?: string; base64?: string; tombstone?: boolean };
/** When queues deliver a record. `deliver_at` is in ms since 1970, and `priority` is from 0 to 9. */
type Schedule = { delay_ms?: number; deliver_at?: number; ttl_ms?: number; priority?: number };
export type NewRecord = Content & Schedule & { partition?: number; timestamp?: number; expected_key_end?: number };
export type LiveRecord = Content & { partition: number; offset: number; timestamp: number; omitted?: { bytes: number; href: string } };
export type Credit = { records: number; bytes: number };
export type Partition = { topic: string; partition: number };

export type Start =
  | { at: 'earliest' | 'latest' | 'state' }
  | { cursor: string }
  | { offset: number }
  | { offsets: { partition: number; offset: number }[] }
  | { timestamp: number }
  | { tail: number };

export type ReadFields = {
  /** The maximum amount of data that is buffered for the application. The default is 256 records and 256 KiB. */
  credit?: Partial<Credit>;
  max_records?: number;
  encoding?: 'auto' | 'json' | 'text' | 'base64';
  key?: string;
  key_prefix?: string;
  contains?: string;
  header?: string[];
  filter?: string;
  skip_expired?: boolean;
};
export type SubscribeFields = ReadFields & { partitions?: number[]; key_partition_only?: boolean; from?: Start };
export type JoinFields = ReadFields & {
  member_id?: string;
  cursor?: string;
  topics?: string[];
  topic_regex?: string;
  offset_reset?: string;
  assignor?: string;
  rack?: string;
  instance_id?: string;
  takeover?: boolean;
  client_id?: string;
  session_timeout_ms?: number;
  max_poll_interval_ms?: number;
};
export type ProduceFields = {
  partition?: number;
  expected_offset?: number;
  idempotency_key?: string;
  timeout_ms?: number;
};

export type Part = { topic: string; partition?: number; expected_offset?: number; records: NewRecord[] };
export type GroupOffsets = {
  id: string;
  offsets: (Partition & { next_offset: number; expected_next_offset?: number })[];
};
type MemberProgress = { sub: number; from_cursor: string; cursor: string };
export type BeginFields = { timeout_ms?: number; transactional_id?: string; epoch?: number };
export type ExecuteFields = BeginFields & { idempotency_key?: string };

export type QueueAcks = { name: string; ack: string[] };
export type ReceiveFields = { lease_ms?: number; worker?: string; encoding?: ReadFields['encoding'] };
export type RecordAcks = {
  ack?: string[];
  nack?: { receipt: string; delay_ms?: number; error?: string }[];
  reject?: { receipt: string; error?: string }[];
  extend?: { receipt: string }[];
  release?: string[];
};

/** The connection adds the `id`, the `records` of `produce`, and the parts of `execute` and `step`. */
export type ClientFrame =
  | { op: 'hello'; client?: string; max_message_bytes?: number; token?: string }
  | { op: 'auth'; token: string }
  | ({ op: 'subscribe'; sub: number; topic: string } & SubscribeFields)
  | ({ op: 'join'; sub: number; group: string; member_id: string } & JoinFields)
  | ({ op: 'credit'; sub: number } & Credit)
  | { op: 'ack'; sub: number; cursor: string }
  | { op: 'pause' | 'resume' | 'unsubscribe'; sub: number }
  | { op: 'seek'; sub: number; to: Start }
  | ({ op: 'produce'; topic: string } & ProduceFields)
  | ({ op: 'execute'; group?: GroupOffsets | MemberProgress; queue?: QueueAcks } & ExecuteFields)
  | ({ op: 'begin' } & BeginFields)
  | { op: 'step'; transaction_id: string; step: number; group?: GroupOffsets; queue?: QueueAcks }
  | { op: 'commit'; transaction_id: string; steps: number }
  | { op: 'abort'; transaction_id: string }
  | ({ op: 'receive'; queue: string; idempotency_key: string; max_records: number; max_wait_ms: number } & ReceiveFields)
  | ({ op: 'settle'; queue: string } & RecordAcks)
  | { op: 'ping' | 'pong' };

type Position = { sub?: number; cursor: string };
export type Records = Position & Partition & {
  op: 'records';
  records: LiveRecord[];
  next_offset: number;
  high_watermark: number;
  bytes?: number;
  scanned_records?: number;
  filter_errors?: number;
};
export type CaughtUp = Position & { op: 'caught_up' };
export type Gap = Position & Partition & { op: 'gap'; from: number; to: number; reason: string };
export type Assign = Position & {
  op: 'assign';
  epoch: number;
  add: (Partition & { next_offset: number })[];
  revoke: Partition[];
  deadline_ms?: number;
};
/** Reports that the filter matched nothing up to `cursor`. The client creates it from frames without records. */
export type Progress = Position & { op: 'progress'; scanned_records: number; filter_errors: number };
export type Item = Records | CaughtUp | Gap | Assign | Progress;

export type ProduceResult = { partition: number; offset?: number; timestamp?: number };
export type Produced = { op: 'produced'; id: number; results: ProduceResult[]; more?: boolean; durability: string; duplicate: boolean };
export type ProducedPart = { topic: string; results: ProduceResult[] };
type Parts = { id: number; produced: ProducedPart[]; more?: boolean };
export type Begun = { op: 'begun'; id: number; transaction_id: string; expires_at: number };
export type Stepped = Parts & { op: 'stepped' };
export type Committed = Parts & {
  op: 'committed';
  transaction_id: string;
  visible: boolean;
  durability: string;
  duplicate: boolean;
};
export type Aborted = { op: 'aborted'; id: number; transaction_id: string; reason: string };
export type QueuedRecord = LiveRecord & { topic: string; id: string; receipt?: string; delivery?: number };
export type Jobs = { op: 'jobs'; id: number; records: QueuedRecord[]; lease_ms: number; more: boolean };
export type Settled = { op: 'settled'; id: number; results: { outcome: string }[] };
export type Limits = { max_frame_bytes: number; in_flight: number };

export type NodeFrame =
  | Exclude<Item, Progress>
  | Produced
  | Begun
  | Stepped
  | Committed
  | Aborted
  | Jobs
  | Settled
  | { op: 'ready'; limits: Limits }
  | { op: 'ok'; id?: number; sub?: number; cursor?: string }
  | { op: 'acked'; id?: number; sub: number }
  | { op: 'credit_needed'; sub: number; bytes: number }
  | { op: 'error'; id?: number; sub?: number; problem: Problem }
  | { op: 'ping' }
  | { op: 'token_expiring'; in_ms: number }
  | { op: 'reconnect'; after_ms: number };
