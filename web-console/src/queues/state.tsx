// A queue's state in one word.

import type { QueueDetail } from '../api';
import { t } from '../lib/text';

export function QueueState({ queue: { paused, status } }: { queue: QueueDetail }) {
  if (paused) return <span className="trend warning">{t('Paused')}</span>;
  if (!status) return <span className="trend bad">{t('No answer')}</span>;
  return status.stalls.length > 0 ? <span className="trend bad">{t('Stalled')}</span> : <span className="trend good">{t('Running')}</span>;
}

export const recordStates = (): Record<string, string> => ({
  ready: t('Ready'),
  waiting: t('Behind their key'),
  timed: t('Delayed'),
  leased: t('Leased'),
  dying: t('Dying'),
  dead: t('Dead letters'),
});
