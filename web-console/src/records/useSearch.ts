// Runs a search page by page, and reports its progress and why it stopped.

import { useEffect, useEffectEvent, useRef, useState } from 'react';
import type { SearchTopic, UnsearchedRange } from '../api';
import { type Row, search } from './record';

/** A run ends when it has found so many records, or after this time. */
const RUN_RECORDS = 100;
const RUN_MS = 10_000;
/** Larger records are loaded only when they are opened. */
const LISTED_BYTES = 16 << 10;

export type Progress = {
  rows: Row[];
  scanned: number;
  errors: number;
  /** What is not searched yet; absent before the first response. */
  ranges?: UnsearchedRange[];
  keyPartition?: number;
  state: 'running' | 'end' | 'limit' | 'time' | 'stopped' | 'failed';
  error?: unknown;
};

const START: Progress = { rows: [], scanned: 0, errors: 0, state: 'running' };

/** The search begins when the component is mounted. */
export function useSearch(topic: string, request: SearchTopic) {
  const [progress, setProgress] = useState(START);
  const running = useRef<AbortController>(undefined);

  async function run(now: Progress) {
    running.current?.abort();
    const { signal } = (running.current = new AbortController());
    const [wanted, deadline] = [now.rows.length + RUN_RECORDS, performance.now() + RUN_MS];
    setProgress((now = { ...now, state: 'running', error: undefined }));
    try {
      while (now.state === 'running') {
        const limits = { max_records: wanted - now.rows.length, max_record_bytes: LISTED_BYTES };
        // The ranges have the key's partition, also if partitions are added meanwhile.
        const rest = now.ranges && { ranges: now.ranges, key_partition_only: undefined };
        const page = await search(topic, { ...request, ...limits, ...rest }, signal);
        if (signal.aborted) return;
        const rows = [...now.rows, ...page.records];
        now = {
          rows,
          scanned: now.scanned + page.scanned_records,
          errors: now.errors + page.filter_errors,
          ranges: page.ranges,
          keyPartition: now.keyPartition ?? page.key_partition,
          state: page.stopped_by === 'end' ? 'end' : rows.length >= wanted ? 'limit' : performance.now() > deadline ? 'time' : 'running',
        };
        setProgress(now);
      }
    } catch (error) {
      if (!signal.aborted) setProgress({ ...now, state: 'failed', error });
    }
  }

  const start = useEffectEvent(() => void run(START));
  useEffect(() => (start(), () => running.current?.abort()), []);
  const stop = () => (running.current?.abort(), setProgress((now) => ({ ...now, state: 'stopped' })));
  return { ...progress, goOn: () => void run(progress), stop };
}
