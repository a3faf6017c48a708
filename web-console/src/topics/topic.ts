// The topic of the present page.

import { createContext, use } from 'react';
import type { TopicDetail } from '../api';

export const TopicContext = createContext<TopicDetail | undefined>(undefined);

export const useTopic = () => use(TopicContext)!;

/** The number of offsets in the partitions whose end is known. A compacted topic has fewer records. */
export const offsetCount = (topic: TopicDetail) =>
  topic.partitions.reduce((sum, it) => sum + (it.latest_offset === undefined ? 0 : it.latest_offset - (it.earliest_offset ?? 0)), 0);

export const hasUnknownEnd = (topic: TopicDetail) => topic.partitions.some((it) => it.latest_offset === undefined);

export const sizeBytes = (topic: TopicDetail) => topic.partitions.reduce((sum, it) => sum + (it.size_bytes ?? 0), 0);
