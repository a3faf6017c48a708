// Converts the search criteria in the URL into API requests and into equivalent shell commands.

import { SERVER, type SearchTopic, type TopicDetail } from '../api';
import { type Commands, curl, tidegate } from '../lib/shell';
import { type Query, toInteger } from '../lib/url';

export const FIELDS = ['view', 'text', 'key', 'all', 'header', 'filter', 'partition', 'offset', 'from', 'to'] as const;

/** `view` is `oldest`, `live`, or absent for the newest first. `all` reads all partitions for a key. `from` and `to` are ISO 8601. */
export type Selection = Query<(typeof FIELDS)[number]>;

export const toMillis = (time?: string) => (Number.isNaN(Date.parse(time ?? '')) ? undefined : Date.parse(time ?? ''));
export const fromMillis = (ms?: number) => (ms === undefined || Number.isNaN(ms) ? undefined : new Date(ms).toISOString());

/** The conditions that searches and live streams have in common. */
export const filterOf = ({ text, key, header, filter }: Selection) => ({
  contains: text,
  key,
  header: header ? [header.replace(/\s*:\s*/, ':')] : undefined,
  filter,
});

function boundsOf(selection: Selection) {
  const [offset, isOldest] = [toInteger(selection.offset), selection.view === 'oldest'];
  return {
    conditions: {
      order: isOldest ? 'oldest' : 'newest',
      ...filterOf(selection),
      key_partition_only: selection.key && !selection.all && !selection.partition ? true : undefined,
      from_timestamp: toMillis(selection.from),
      to_timestamp: toMillis(selection.to),
    },
    offsets: offset === undefined ? undefined : isOldest ? { from_offset: offset } : { to_offset: offset + 1 },
  };
}

export function requestOf(selection: Selection, topic: TopicDetail): SearchTopic {
  const { conditions, offsets } = boundsOf(selection);
  const partition = toInteger(selection.partition);
  const partitions = partition === undefined ? offsets && topic.partitions.map((it) => it.partition) : [partition];
  return { ...conditions, ranges: partitions?.map((partition) => ({ partition, ...offsets })) };
}

function withQuery(path: string, query: Record<string, unknown>): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined);
  return `${path}?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}`;
}

function exportPath(selection: Selection, topic: string, format: 'ndjson' | 'csv'): string {
  const { conditions, offsets } = boundsOf(selection);
  return withQuery(`/v1/topics/${topic}/export.${format}`, { ...conditions, ...offsets, partitions: selection.partition });
}

export const exportUrl = (selection: Selection, topic: string, format: 'ndjson' | 'csv') => SERVER + exportPath(selection, topic, format);

/** Commands that print all matching records. The command line prints the oldest first, and selects only by key and position. */
export function commandsOf(selection: Selection, topic: string): Commands {
  const { view, key, text, header, filter, partition, offset, from, to } = selection;
  const option = (name: string, value?: string | number | false) => (value === undefined || value === false ? [] : [`--${name}=${value}`]);
  const at = (time?: string) => toMillis(time) !== undefined && `@${toMillis(time)}`;
  const number = toInteger(offset);
  const start = [view === 'oldest' && (number ?? false), at(from)].filter((it) => it !== false);
  const end = [view !== 'oldest' && number !== undefined && number + 1, at(to)].filter((it) => it !== false);
  const range = view === 'live' ? ['--from=end', '--follow'] : [...option('from', start[0]), ...option('until', end[0])];
  const isPossible = !text && !header && !filter && start.length < 2 && end.length < 2;
  const live = withQuery(`/v1/topics/${topic}/stream`, { format: 'ndjson', ...filterOf(selection), partitions: partition });
  return {
    curl: view === 'live' ? curl(live, '-N') : curl(exportPath(selection, topic, 'ndjson')),
    tidegate: isPossible
      ? tidegate('consume', ...option('partition', partition), ...option('key', key), ...range, '-o', 'ndjson', '--', topic)
      : undefined,
  };
}
