// The latest changes of nodes, topics and configs.

import { Text } from '@mantine/core';
import type { ClusterChange } from '../api';
import { time } from '../lib/format';
import { type Message, t } from '../lib/text';
import { Section } from '../ui/Page';

const LISTED = 8;
const KINDS: Record<string, Message> = {
  'node-added': 'Node {name} has joined.',
  'node-online': 'Node {name} came online.',
  'node-stopping': 'Node {name} started shutting down.',
  'node-down': 'Node {name} went down.',
  'node-drained': 'Node {name} was drained.',
  'node-undrained': 'Node {name} can lead partitions again.',
  'node-removed': 'Node {name} was removed.',
  'topic-created': 'The topic {name} was created.',
  'topic-changed': 'The topic {name} was changed.',
  'topic-deleted': 'The topic {name} was deleted.',
  'config-changed': "The cluster's configs were changed.",
};

export function Changes({ changes }: { changes: ClusterChange[] }) {
  return (
    <Section title={t('Recent changes')}>
      <div className="panel changes">
        {changes.slice(0, LISTED).map(({ timestamp, kind, node_id, topic }, index) => (
          <Text key={index} size="sm">
            <span className="dimmed counts whole">{time(timestamp).slice(0, 19)}</span>
            <span>{KINDS[kind] ? t(KINDS[kind], { name: topic ?? String(node_id) }) : kind}</span>
          </Text>
        ))}
        {changes.length === 0 && (
          <Text size="sm" c="dimmed">
            {t('Nothing has changed since this node started.')}
          </Text>
        )}
      </div>
    </Section>
  );
}
