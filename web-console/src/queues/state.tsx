// A queue's state in one word.

import type { QueueDetail } from '../api';
import { t } from '../lib/text';
import { Status } from '../ui/Status';

export function QueueState({ queue: { paused, status } }: { queue: QueueDetail }) {
  if (paused) return <Status tone="warning">{t('Paused')}</Status>;
  if (!status) return <Status tone="bad">{t('No response')}</Status>;
  return status.stalls.length > 0 ? <Status tone="bad">{t('Stalled')}</Status> : <Status tone="good">{t('Running')}</Status>;
}

export const recordStates = (): Record<string, string> => ({
  ready: t('Ready'),
  blocked: t('Blocked by key'),
  delayed: t('Delayed'),
  leased: t('Leased'),
  dead_lettering: t('Being dead-lettered'),
  dead: t('Dead letters'),
});
