// Reads the records of `__consumer_offsets`. cluster/machines/src/groups/log_record has their format, which is Kafka's.

import { type Row, valueBytes } from './record';

const OFFSET_COMMIT = 1;
const KINDS: Record<number, string> = {
  1: 'offset',
  2: 'generation',
  3: 'group epoch',
  5: 'subscription',
  6: 'target epoch',
  7: 'target',
  8: 'assignment',
};

/** The kind and the key of a record, and the offset of a commit, as JSON text. `undefined` if it has another format. */
export function describeGroupRecord(row: Row): string | undefined {
  const key = valueBytes({ text: row.key, base64: row.key_base64 });
  const view = new DataView(key.buffer);
  let at = 2;
  const text = () => new TextDecoder().decode(key.subarray(at + 2, (at += 2 + view.getInt16(at))));
  try {
    const kind = view.getInt16(0);
    const fields: Record<string, unknown> = { kind: KINDS[kind] ?? kind, group: text() };
    if (kind === OFFSET_COMMIT) {
      Object.assign(fields, { topic: text(), partition: view.getInt32(at) });
      if (!row.tombstone) fields.next_offset = Number(new DataView(valueBytes(row).buffer).getBigInt64(2));
    } else if (at < key.length) {
      fields.member = text();
    }
    return JSON.stringify({ ...fields, deleted: row.tombstone });
  } catch {
    return undefined;
  }
}
