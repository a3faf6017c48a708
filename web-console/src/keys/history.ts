// Loads the newest records of a key, and then follows the key with long polls.

import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { call, fetchKeyRecords, ONCE, pollMs, queries, type TopicDetail } from '../api';
import { parseWithRecords } from '../lib/json';
import type { Row } from '../records/record';
import { keepsHistory } from '../topics/topic';

const FIRST_ROWS = 200;
/** The largest `tail` that the node accepts. */
export const ROWS_MAX = 10_000;
const WAIT_MS = 20_000;
/** The pause between two polls, which limits how often the view changes. */
const RENDER_MS = 200;

/** `rows` has the newest record first. */
type History = { rows: Row[]; next_offset: number; key_end: number };

async function load(topic: TopicDetail, key: string, count: number, signal: AbortSignal, before?: History): Promise<History> {
  let rows = before?.rows ?? [];
  let start: object = before ? { offset: before.next_offset, max_wait_ms: WAIT_MS } : { tail: count };
  for (;;) {
    const query = { ...start, max_records: count, key_encoding: 'base64url' } as const;
    const page = await call(fetchKeyRecords({ path: { topic: topic.name, key }, query, parse: parseWithRecords, signal }));
    rows = (page.records as Row[]).toReversed().concat(rows).slice(0, count);
    // In a history or a stream, a tombstone deletes the records before it.
    const tombstone = keepsHistory(topic) ? rows.findIndex((row) => row.tombstone) : -1;
    if (tombstone >= 0) rows = rows.slice(0, tombstone + 1);

    if (page.caught_up || page.records.length === 0) return { rows, next_offset: page.next_offset, key_end: page.key_end };
    start = { offset: page.next_offset };
  }
}

/** `key` is in base64url. A hidden tab does not poll, so it does not occupy one of the browser's connections. */
export function useHistory(topic: TopicDetail, key: string) {
  const [count, setCount] = useState(FIRST_ROWS);
  const [isPaused, setPaused] = useState(false);
  const queryKey = ['key', topic.topic_id, key, count];
  const query = useQuery({
    ...ONCE,
    queryKey,
    queryFn: ({ signal }) => {
      // After an error the position may be out of range, so the history is loaded again.
      const state = queries.getQueryState<History>(queryKey);
      return load(topic, key, count, signal, state?.error ? undefined : state?.data);
    },
    refetchInterval: (query) => (query.state.error ? pollMs(query) : !isPaused && RENDER_MS),
    placeholderData: keepPreviousData,
    structuralSharing: false,
  });

  const pause = () => {
    if (!isPaused && !query.isPlaceholderData) void queries.cancelQueries({ queryKey });
    setPaused(true);
  };
  const hasOlder = query.data?.rows.length === count && count < ROWS_MAX;
  const loadOlder = hasOlder ? () => setCount(Math.min(4 * count, ROWS_MAX)) : undefined;
  return { query, isPaused, pause, resume: () => setPaused(false), loadOlder };
}
