// The faults of the node or of a topic, each with the node's advice.

import { Alert, Text } from '@mantine/core';
import { TriangleAlert } from 'lucide-react';
import type { Health } from '../api';
import { time } from '../lib/format';
import { t } from '../lib/text';
import { TopicLink } from '../ui/Page';
import { describeFault } from './problems';

export function Faults({ health, limit = 100 }: { health: Health; limit?: number }) {
  const shown = health.faults.slice(0, limit).map((fault) => ({ ...fault, ...describeFault(fault) }));
  return (
    <>
      {shown.map(({ code, node_id: node, topic, partition, since, detail, title, next }) => (
        <Alert key={[code, node, topic, partition].join()} color="red" icon={<TriangleAlert />} title={title}>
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
            <b>{t('Next step:')}</b> {next}
          </Text>
        </Alert>
      ))}
      {health.fault_count > shown.length && <Text className="bad">{t('and {n} more', { n: health.fault_count - shown.length })}</Text>}
    </>
  );
}
