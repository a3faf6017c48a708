// A queue's state in one word.

import type { QueueDetail } from '../api';
import { t } from '../lib/text';
import { Status } from '../ui/Status';

/** A queue disables an endpoint that is gone or keeps failing by pausing itself, and reports the reason as a stall. */
export const isDisabled = ({ paused, credential_ended, status }: QueueDetail) =>
  paused && !credential_ended && Boolean(status?.stalls.some((stall) => stall.cause === 'push'));

export function QueueState({ queue }: { queue: QueueDetail }) {
  const { paused, status } = queue;
  if (isDisabled(queue)) return <Status tone="bad">{t('Disabled')}</Status>;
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
