// Computes the new offsets for an offset reset, without committing them.

import { call, getGroupOffsets, getOffsets, type PlannedOffset, resetOffsets, type ResetOffsets } from '../api';
import { search } from '../records/record';

/** What the node can plan; or the offsets of an `other` group; or `back` by so many ms from the group's place in each partition. */
export type Target = ResetOffsets & { other?: string; back?: number };

export async function makePlan(group: string, { other, back, ...target }: Target, signal: AbortSignal): Promise<PlannedOffset[]> {
  if (!other && back === undefined) return (await call(resetOffsets({ path: { group }, body: { ...target, dry_run: true } }))).offsets;
  const offsetsOf = async (group: string) =>
    (await call(getGroupOffsets({ path: { group } }))).offsets.filter(({ topic }) => target.topics?.includes(topic) ?? true);
  const own = await offsetsOf(group);
  const before = new Map(own.map((it) => [`${it.topic}/${it.partition}`, it.next_offset]));
  const plan = [];
  for (const { topic, partition, next_offset } of other ? await offsetsOf(other) : own) {
    const after = back === undefined ? next_offset : await offsetBefore(topic, partition, next_offset, back, signal);
    plan.push({ topic, partition, next_offset: after, expected_next_offset: before.get(`${topic}/${partition}`) });
  }
  return plan;
}

/** The first offset within `ms` before the last record that the group has read. */
async function offsetBefore(topic: string, partition: number, next: number, ms: number, signal: AbortSignal): Promise<number> {
  const last = { order: 'newest', ranges: [{ partition, to_offset: next }], max_records: 1, max_record_bytes: 0 };
  const [read] = (await search(topic, last, signal)).records;
  if (!read) return next;
  const found = await call(getOffsets({ path: { topic, partition }, query: { timestamp: Math.max(0, read.timestamp - ms) }, signal }));
  return Math.min(next, found.offset ?? next);
}
