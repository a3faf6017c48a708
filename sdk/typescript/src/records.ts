// The record types that applications use, and their conversion to and from the API's JSON.

import { OPERATIONS } from './api.js';
import { hasCode } from './errors.js';
import { checkOptions, type Settings } from './options.js';
import { retry } from './retry.js';
import { send } from './transport.js';
import type { FetchedRecord, FetchResponse, ProduceRecord } from './types.js';

export type Content = string | Uint8Array;

/** Optional fields of a new record. `delay_ms`, `deliver_at`, `ttl_ms` and `priority` apply only to queues. */
export type RecordOptions = {
  key?: Content;
  headers?: Record<string, Content | null>;
} & Pick<ProduceRecord, 'partition' | 'timestamp' | 'delay_ms' | 'deliver_at' | 'ttl_ms' | 'priority'>;

const RECORD_OPTIONS: (keyof RecordOptions)[] = [
  'key', 'headers', 'partition', 'timestamp', 'delay_ms', 'deliver_at', 'ttl_ms', 'priority',
];

/** A record read from a topic. */
export type TopicRecord<Value = any> = {
  topic: string;
  partition: number;
  offset: number;
  /** In ms since 1970-01-01 UTC. */
  timestamp: number;
  key: Content | undefined;
  /** The parsed value for JSON, a string for text, `null` for a tombstone, and bytes otherwise. */
  value: Value;
  /** If a header name occurs more than once, this holds the last value. */
  headers: Record<string, Content | null>;
  /** The record as the node sent it. */
  json: FetchedRecord;
  /** A position to resume from. Set only by `follow`, on the last record of each batch that it receives. */
  cursor?: string;
};

/** A record that a queue has leased to this worker. `id` stays the same when the job is redelivered. */
export type Job<Value = any> = TopicRecord<Value> & { queue: string; id: string; delivery: number; receipt: string };

/** A jump in a reader's offset, for example because retention deleted records before they were read. */
export type MissingRecords = { topic: string; partition: number; from_offset: number; to_offset: number; reason: string };

export const warnOfGap = (gap: MissingRecords) => console.warn('tidegate: records are missing', gap);

function toBase64(bytes: Uint8Array): string {
  let text = '';
  for (let at = 0; at < bytes.length; at += 8_192) text += String.fromCharCode(...bytes.subarray(at, at + 8_192));
  return btoa(text);
}

/** Encodes a key for a request with `key_encoding=base64url`. */
export function base64url(key: Content): string {
  const bytes = typeof key === 'string' ? new TextEncoder().encode(key) : key;
  return toBase64(bytes).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
}

export function fromBase64(base64: string): Uint8Array {
  const text = atob(base64);
  const bytes = new Uint8Array(text.length);
  for (let at = 0; at < text.length; at++) bytes[at] = text.charCodeAt(at);
  return bytes;
}

/** Rejects objects with a `toStringTag`, such as `ArrayBuffer`, `Blob` or `Map`, which would serialize as `{}`. */
function isJson(value: any): boolean {
  if (typeof value !== 'object') return Number.isFinite(value) || ['boolean', 'bigint'].includes(typeof value);
  return !value[Symbol.toStringTag] || 'toJSON' in value;
}

/** Encodes a record. Throws a `TypeError` if the value cannot be serialized as JSON. */
export function encode({ stringify }: Settings, value: unknown, options?: RecordOptions, expected_key_end?: number): string {
  if (options) checkOptions(options, RECORD_OPTIONS);
  const { key, headers, ...rest } = options ?? {};
  const record: ProduceRecord = rest;
  if (expected_key_end !== undefined) record.expected_key_end = expected_key_end;
  if (key instanceof Uint8Array) record.key_base64 = toBase64(key);
  else if (typeof key === 'string') record.key = key;
  else if (key != null) throw new TypeError('the key must be a string or a Uint8Array');

  if (headers) {
    record.headers = Object.entries(headers).map(([name, given]) =>
      given instanceof Uint8Array ? { name, base64: toBase64(given) } : { name, value: given ?? undefined },
    );
  }

  if (typeof value === 'string') record.text = value;
  else if (value instanceof Uint8Array) record.base64 = toBase64(value);
  else if (value === null) record.tombstone = true;
  else if (isJson(value)) record.value = value;
  else throw new TypeError('the value cannot be serialized as JSON; use a Uint8Array for bytes, or null for a tombstone');
  return stringify(record) ?? '';
}

function content(given: { value?: unknown; text?: string; base64?: string }): any {
  if ('value' in given) return given.value;
  return given.base64 === undefined ? (given.text ?? null) : fromBase64(given.base64);
}

export function decode(topic: string, json: FetchedRecord): TopicRecord {
  const { partition, offset, timestamp } = json;
  const key = json.key_base64 === undefined ? json.key : fromBase64(json.key_base64);
  const headers = json.headers ? Object.fromEntries(json.headers.map((header) => [header.name, content(header)])) : {};
  return { topic, partition, offset, timestamp, key, value: content(json), headers, json };
}

/** Replaces the values of `records`, which were read from `text`. Throws what the program's parser throws. */
export function parseValues({ parse }: Settings, records: { value?: unknown }[], text: string): void {
  if (!parse) return;
  const parsed = (parse(text) as { records: { value?: unknown }[] }).records;
  for (const [index, record] of records.entries()) if ('value' in record) record.value = parsed[index]?.value;
}

/** A parser for JSON that may have `records`. */
export function parsing(settings: Settings): (text: string) => any {
  return (text) => {
    const answer = JSON.parse(text);
    if (answer.records) parseValues(settings, answer.records, text);
    return answer;
  };
}

/** Fetches a record that was too large for a stream. Returns `undefined` if it has been deleted. */
export async function fetchOne(
  settings: Settings,
  path: { topic: string; partition: number },
  offset: number,
  encoding: string,
  signal: AbortSignal,
): Promise<FetchedRecord | undefined> {
  const call = { path, query: { offset, max_records: 1, encoding }, signal, parse: parsing(settings) };
  try {
    const page = (await retry(settings, signal, () => send(settings, OPERATIONS.fetchRecords, call))) as FetchResponse;
    return page.records.find((record) => record.offset === offset);
  } catch (error) {
    if (!hasCode(error, 'offset-out-of-range')) throw error;
  }
}
