// Reading and writing records without changing a byte of their values.

import { call, type FetchedRecord, produceRecords, type ProduceRecord, type SearchPage, type SearchTopic, searchTopic } from '../api';
import { parseWithRecords } from '../lib/json';
import { toInteger } from '../lib/url';

/** A record whose JSON value is still text. */
export type Row = { [Field in keyof FetchedRecord as string extends Field ? never : Exclude<Field, 'value'>]: FetchedRecord[Field] } & {
  value?: string;
};
export type NewRow = Omit<ProduceRecord, 'value'> & { value?: string };
type Page = SearchPage & { records: Row[] };

export type Place = { partition: number; offset: number };

export const idOf = ({ partition, offset }: Place) => `${partition}:${offset}`;

export function parseId(id: string): Place {
  const [partition = 0, offset = 0] = id.split(':').map((part) => toInteger(part) ?? 0);
  return { partition, offset };
}

export async function search(topic: string, body: SearchTopic, signal?: AbortSignal): Promise<Page> {
  return (await call(searchTopic({ path: { topic }, body, parse: parseWithRecords, signal }))) as Page;
}

/** The whole record; `null` if the offset has none. */
export async function fetchRow(topic: string, { partition, offset }: Place, signal?: AbortSignal): Promise<Row | null> {
  return (await search(topic, { ranges: [{ partition, from_offset: offset, to_offset: offset + 1 }] }, signal)).records[0] ?? null;
}

/** The JSON of a record in a produce request. */
export function encode({ value, ...others }: NewRow): string {
  const fields = JSON.stringify(others).slice(1, -1);
  return `{${[fields, value === undefined ? '' : `"value":${value}`].filter(Boolean).join(',')}}`;
}

/** Writes encoded records. A repeated call with the same key writes them once. */
export function produce(topic: string, records: string[], key: string) {
  const body = `{"records":[${records.join(',')}]}`;
  return call(produceRecords({ path: { topic }, headers: { 'Idempotency-Key': key }, body }));
}

export function valueBytes({ value, text, base64 }: Partial<Row>): Uint8Array {
  if (base64 === undefined) return new TextEncoder().encode(value ?? text);
  const binary = atob(base64);
  return new Uint8Array(binary.length).map((_, index) => binary.charCodeAt(index));
}
