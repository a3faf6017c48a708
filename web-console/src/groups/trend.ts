// Determines whether a consumer group is keeping up with its topics, and if not, why.

import type { GroupStatsItem } from '../api';
import { count, duration } from '../lib/format';
import { t } from '../lib/text';
import type { Tone } from '../ui/Status';

/** `next` is what the reader can do, if the group needs that. */
export type Trend = { tone: Tone; summary: string; reason: string; next?: string };
type Facts = Pick<GroupStatsItem, 'lag_records' | 'member_count' | 'current' | 'stalled_seconds' | 'unavailable_partitions'>;

/** A lag that is read within this time is the usual one of a busy group, in seconds. */
const USUAL_LAG = 5;
/** Members that commit nothing for this time are stuck, in seconds. */
const STUCK = 30;

export function trend({
  lag_records: lag,
  member_count: members,
  current: { read, written },
  stalled_seconds: stalled,
  unavailable_partitions: n,
}: Facts): Trend {
  if (n > 0) return { tone: 'bad', summary: t('Lag unknown'), reason: t('{n} of its partitions {n|is|are} not available.', { n }) };
  if (lag === 0) return { tone: 'good', summary: t('Caught up'), reason: t('The group has read all records.') };
  if (read === 0 && members === 0)
    return {
      tone: 'bad',
      summary: t('Stopped: no members'),
      reason: t('No consumer is running, so nobody reads the records.'),
      next: t('Start its consumers, or delete the group if nobody needs it.'),
    };
  if (stalled >= STUCK) {
    const reason = t('The group has members, but they have committed nothing for {time}. They may be blocked on a record.', {
      time: duration(stalled),
    });
    return {
      tone: 'bad',
      summary: t('Stuck: no commits'),
      reason,
      next: t("Check the consumers' logs and restart them. The group's page links to the next unread record."),
    };
  }
  const reason = t('In the last 30 seconds, the group read {read} records per second, while {written} per second were written.', {
    read: count(read),
    written: count(written),
  });
  if (read === 0) return { tone: 'warning', summary: t('Waiting for a commit'), reason };
  if (lag <= read * USUAL_LAG) return { tone: 'good', summary: t('Keeping up'), reason };
  if (read > written) return { tone: 'warning', summary: t('Caught up in {time}', { time: duration(lag / (read - written)) }), reason };
  return { tone: 'bad', summary: t('Falling behind: too slow'), reason, next: t('Start more consumers, up to one for each partition.') };
}
