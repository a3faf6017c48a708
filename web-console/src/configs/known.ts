// Help texts, choices and units for configs. The node validates the values. Unlisted configs are shown without help.

import { bytes, duration, parseDuration, parseSize } from '../lib/format';
import { type Message, t } from '../lib/text';

/** The configs in the order in which they are shown, each with its help and, if it has few values, with these. */
export const CONFIGS: Record<string, [help: Message, choices?: string[]]> = {
  'cleanup.policy': [
    'Whether old segments are deleted, or the latest record of each key is kept.',
    ['delete', 'compact', 'compact,delete'],
  ],
  'retention.ms': ['How long records are kept after they were written. -1 means forever.'],
  'retention.bytes': ['The size of a partition above which its oldest segments are deleted. -1 is no limit.'],
  'key.index': [
    'Whether records can be read by key. "history" keeps all records of a key, and can only be chosen when the topic is created.',
    ['none', 'lookup'],
  ],
  'key.idle.ms': ['With key.index=history or streams, how long an unused key is kept. -1 means forever.'],
  durability: ['When a record counts as written: synced to disk, or held by all in-sync replicas.', ['fsync', 'replicated']],
  'num.partitions': ['The default number of partitions for a new topic.'],
  'auto.create.topics.enable': ['Whether a missing topic is created when a Kafka client requests it.', ['false', 'true']],
  'value.encoding': ['How values written by Kafka clients are returned to HTTP consumers.', ['unknown', 'json', 'text', 'bytes']],
  'offsets.retention.minutes': ['How long a group without members is kept, in minutes.'],
  'max.message.bytes': ['The maximum size of a record batch.'],
  'compression.type': ['The compression of batches on disk.', ['producer', 'uncompressed', 'gzip', 'snappy', 'lz4', 'zstd']],
  'message.timestamp.type': ['Whether the producer or the node sets the timestamps.', ['CreateTime', 'LogAppendTime']],
  'message.timestamp.before.max.ms': ['How far a timestamp may be in the past.'],
  'message.timestamp.after.max.ms': ['How far a timestamp may be in the future.'],
  'min.insync.replicas': ['The minimum number of in-sync replicas that a write requires.'],
  'unclean.leader.election.enable': ['Whether a replica that lacks records may become the leader.', ['false', 'true']],
  'delete.retention.ms': ['How long a compacted topic keeps tombstones.'],
  'min.cleanable.dirty.ratio': ['The fraction of a log that must be uncompacted to trigger compaction.'],
  'min.compaction.lag.ms': ['The minimum time before a record is compacted.'],
  'max.compaction.lag.ms': ['The maximum time before a record is compacted.'],
  'idempotency.window.ms': ['How long an Idempotency-Key is remembered.'],
  'idempotency.window.entries': ['How many Idempotency-Keys a partition remembers.'],
  'queue.hold.ms': ['How long records are kept beyond their retention while a queue still needs them.'],
  'segment.bytes': ['The size at which a new segment is started.'],
  'segment.ms': ['The time after which a new segment is started.'],
  'segment.index.bytes': ['The index size at which a new segment is started.'],
  'index.interval.bytes': ['The number of log bytes between index entries.'],
  'file.delete.delay.ms': ['How long to wait before deleting the files of an expired segment.'],
  'flush.messages': ['The number of records between syncs, with durability=replicated.'],
  'flush.ms': ['The time between two syncs, with durability=replicated.'],
};

const RENAMED: Record<string, string> = {
  'log.cleaner.min.cleanable.ratio': 'min.cleanable.dirty.ratio',
  'log.flush.interval.messages': 'flush.messages',
  'log.flush.interval.ms': 'flush.ms',
  'log.index.size.max.bytes': 'segment.index.bytes',
  'log.roll.ms': 'segment.ms',
  'log.segment.delete.delay.ms': 'file.delete.delay.ms',
  'message.max.bytes': 'max.message.bytes',
};

/** The topic config whose default a config of the cluster is. Other names stay as they are. */
export const topicConfigOf = (name: string) => RENAMED[name] ?? name.replace(/^log\.(cleaner\.)?/, '');

/** A duration or size in words; empty for other values. */
export function describeValue(name: string, value: string): string {
  if (Number(value) < 0 || value === '9223372036854775807') return t('No limit');
  if (!/^\d+$/.test(value)) return '';
  return name.endsWith('.ms') ? duration(Number(value) / 1000) : name.endsWith('.bytes') ? bytes(Number(value)) : '';
}

/** Converts `7d` or `1 GiB` to the number that the node takes. Other values stay as they are. */
export function normalise(name: string, text: string): string {
  return String((name.endsWith('.ms') ? parseDuration(text) : name.endsWith('.bytes') ? parseSize(text) : undefined) ?? text.trim());
}

/** Whether records that exist now may be deleted because of a change. */
export function deletesRecords(name: string, before: string, after: string): boolean {
  const limit = (value: string) => (Number(value) < 0 ? Infinity : Number(value));
  if (name === 'cleanup.policy') return after.split(',').some((policy) => !before.includes(policy.trim()));
  return (name.startsWith('retention.') || name === 'key.idle.ms') && limit(after) < limit(before);
}
