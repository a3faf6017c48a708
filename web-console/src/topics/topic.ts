// Loads the topic that the current page shows.

import { createContext, use } from 'react';
import type { TopicDetail } from '../api';

export const TopicContext = createContext<TopicDetail | undefined>(undefined);

export const useTopic = () => use(TopicContext)!;

export const keyIndexOf = (topic: TopicDetail) => topic.config['key.index']?.value ?? 'none';

/** The number of offsets in the partitions whose end is known. There may be fewer records. */
export const offsetCount = (topic: TopicDetail) =>
  topic.partitions.reduce((sum, it) => sum + Math.max(0, (it.latest_offset ?? 0) - (it.earliest_offset ?? 0)), 0);

/** Whether some of these offsets are certainly markers, or records that nobody can read. */
export const hasMarkers = (topic: TopicDetail) => topic.partitions.some((it) => it.records_end !== it.latest_offset);

export const hasUnknownEnd = (topic: TopicDetail) => topic.partitions.some((it) => it.latest_offset === undefined);

export const sizeBytes = (topic: TopicDetail) => topic.partitions.reduce((sum, it) => sum + (it.size_bytes ?? 0), 0);

/** Whether a record stays until its key is deleted, and a tombstone deletes the key's earlier records. */
export const keepsHistory = (topic: TopicDetail) => ['history', 'streams'].includes(keyIndexOf(topic));
