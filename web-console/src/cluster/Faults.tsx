// The faults of the node or of a topic, each with the node's advice.

import { Alert, Text } from '@mantine/core';
import { TriangleAlert } from 'lucide-react';
import type { Health } from '../api';
import { time } from '../lib/format';
import { type Message, t } from '../lib/text';
import { TopicLink } from '../ui/Page';

const TITLES: Record<string, Message> = {
  'node-unconfirmed': 'A node serves no requests',
  'metadata-differs': 'The metadata of two nodes differs',
  'no-controller': 'A node reaches no controller',
  'node-silent': 'A node does not answer',
  'partition-offline': 'A partition is offline',
  'no-leader': 'A partition is offline',
  'partition-read-only': 'A partition takes no writes',
  'not-enough-replicas': 'A partition takes no writes',
  'replica-diverged': 'A replica has records that its leader lacks',
  'replica-damaged': 'A replica is damaged',
  'link-cut': 'Two nodes do not reach each other',
  'disk-stalled': 'A partition takes no writes',
  'disk-full': 'The disk is full',
  'compaction-failed': 'A compaction has failed',
};

export function Faults({ health, limit = 100 }: { health: Health; limit?: number }) {
  const shown = health.faults.slice(0, limit);
  return (
    <>
      {shown.map(({ code, node_id: node, topic, partition, since, detail, advice }) => (
        <Alert
          key={[code, node, topic, partition].join()}
          color="red"
          icon={<TriangleAlert />}
          title={TITLES[code] ? t(TITLES[code]) : code}
        >
          <Text size="sm">
            {node !== undefined && `${t('Node {id}', { id: String(node) })} · `}
            {topic && (
              <>
                <TopicLink topic={topic} /> · {t('Partition {partition}', { partition: String(partition) })} ·{' '}
              </>
            )}
            {t('since {time}', { time: time(since).slice(0, 19) })}
          </Text>
          <Text size="sm" className="mono">
            {detail}
          </Text>
          <Text size="sm" mt={4}>
            {t('Advice: {advice}', { advice })}
          </Text>
        </Alert>
      ))}
      {health.fault_count > shown.length && <Text className="bad">{t('and {n} more', { n: health.fault_count - shown.length })}</Text>}
    </>
  );
}
