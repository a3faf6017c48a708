// The indicator that shows a topic's health.

import { t } from '../lib/text';
import { Status } from '../ui/Status';

/** The numbers of partitions that take no writes, and of those with a replica that is not in sync. */
export function TopicState({ unwritable, underReplicated }: { unwritable: number; underReplicated: number }) {
  if (unwritable > 0) return <Status tone="bad">{t('Not writable')}</Status>;
  return underReplicated > 0 ? <Status tone="warning">{t('Under-replicated')}</Status> : <Status tone="good">{t('Healthy')}</Status>;
}
