// Reads and writes single keys of a topic that has a key index.

import type { Api } from './api.js';
import { TidegateError } from './errors.js';
import { checkOptions, type Settings } from './options.js';
import type { Producer } from './producer.js';
import { base64url, type Content, decode, encode, fromBase64, parsing, type RecordOptions, type TopicRecord } from './records.js';
import { sleep } from './retry.js';

/** The pause after an empty page that is not the last one, which a new leader can return. */
const EMPTY_PAGE_MS = 100;
/** Keys are always sent in base64url, because a path cannot carry arbitrary bytes or a segment such as `..`. */
const key_encoding = 'base64url';

/** Where a history starts, and how many records each request fetches. `tail` counts the key's last records. */
export type HistoryOptions = { offset?: number; timestamp?: number; tail?: number; max_records?: number; signal?: AbortSignal };

/** A key's latest record. If the key does not exist or was deleted, there is no record, and `key_end` is 0. */
export type KeyState<Value = any> = { value?: Value; record?: TopicRecord<Value>; key_end: number };

export type ListedKey = { key: Content; partition: number; key_end: number };

/**
 * The operations on single keys of a topic whose `key.index` is `lookup` or `history`. A key's `key_end` is the offset
 * after its last record, or 0 if the key does not exist or was deleted.
 */
export class Keys {
  constructor(private readonly settings: Settings, private readonly api: Api, private readonly producer: Producer) {}

  /** Returns the key's latest record and its `key_end`. */
  async get<Value = any>(topic: string, key: Content): Promise<KeyState<Value>> {
    let state: KeyState<Value> = { key_end: 0 };
    // Read to the end, because a new leader's first page can lack the key's last records.
    for await (const record of this.history<Value>(topic, key, { tail: 1 })) {
      state = record.json.tombstone ? { key_end: 0 } : { value: record.value, record, key_end: record.offset + 1 };
    }
    return state;
  }

  /** Yields the key's records, oldest first, and ends after the latest one. */
  async *history<Value = any>(topic: string, key: Content, options: HistoryOptions = {}): AsyncGenerator<TopicRecord<Value>, void> {
    checkOptions(options, ['offset', 'timestamp', 'tail', 'max_records', 'signal']);
    const { max_records, signal = new AbortController().signal, ...given } = options;
    const request = { path: { topic, key: base64url(key) }, signal, parse: parsing(this.settings) };

    let start = given;
    for (let waitedMs = 0; waitedMs < this.settings.timeoutMs; ) {
      const page = await this.api.fetchKeyRecords({ ...request, query: { ...start, max_records, key_encoding } });
      for (const json of page.records) yield decode(topic, json);
      if (page.caught_up) return;
      start = { offset: page.next_offset };
      waitedMs = page.records.length > 0 ? 0 : waitedMs + EMPTY_PAGE_MS;
      if (waitedMs > 0) await sleep(EMPTY_PAGE_MS, signal);
    }
    throw new TidegateError('timeout', "the partition's leader does not know the end of its log yet", true);
  }

  /**
   * Writes a record only if its key still has this `key_end`, and returns the new one. Otherwise throws `key-changed`.
   * The other arguments are the same as for `Tidegate.produce`. The record is sent after all buffered records and in
   * its own request, so that a failed condition cannot fail other records.
   */
  async append(topic: string, value: unknown, options: RecordOptions & { key: Content; expected_key_end: number }): Promise<number> {
    const { expected_key_end, ...rest } = options;
    if (!Number.isInteger(expected_key_end)) throw new TypeError('expected_key_end must be an integer');
    const body = `{"records":[${encode(this.settings, value, rest, expected_key_end)}]}`;
    await this.producer.flush();
    const { results } = await this.api.produceRecords({ path: { topic }, body });
    return value === null ? 0 : results[0]!.offset! + 1;
  }

  /** Writes a tombstone for the key. With `expected_key_end`, throws `key-changed` if the key has changed. */
  async delete(topic: string, key: Content, options: { expected_key_end?: number } = {}): Promise<void> {
    checkOptions(options, ['expected_key_end']);
    await this.producer.flush();
    await this.api.deleteKey({ path: { topic, key: base64url(key) }, query: { ...options, key_encoding } });
  }

  /** Yields the keys that start with `prefix`, sorted by their bytes. Deleted keys are not listed. */
  async *list(topic: string, options: { prefix?: Content; pageSize?: number } = {}): AsyncGenerator<ListedKey, void> {
    checkOptions(options, ['prefix', 'pageSize']);
    const prefix = base64url(options.prefix ?? '') || undefined;
    let page_token: string | undefined;
    do {
      const page = await this.api.listKeys({ path: { topic }, query: { prefix, limit: options.pageSize, page_token, key_encoding } });
      for (const { key, key_base64, partition, key_end } of page.items) yield { key: key ?? fromBase64(key_base64!), partition, key_end };
      page_token = page.next_page_token ?? undefined;
    } while (page_token);
  }
}
