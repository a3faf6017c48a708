// The nodes of the cluster: their states, and draining them.

import { Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { call, clusterQuery, drainNode, type NodeDetail, undrainNode, useChange } from '../api';
import { type Message, t } from '../lib/text';
import { useDialog } from '../lib/url';
import { Dialog } from '../ui/Dialog';

const STATES: Record<string, [name: Message, tone: string]> = {
  online: ['Online', 'good'],
  fenced: ['Fenced', 'bad'],
  stopping: ['Stopping', 'warning'],
  draining: ['Draining', 'warning'],
  drained: ['Drained', 'warning'],
};

/** The nodes that store partitions. Replicas and leaders can move only if there are several. */
export const useBrokers = () => useQuery(clusterQuery).data?.nodes.filter((node) => node.roles.includes('broker')) ?? [];

export const isDrained = ({ state }: NodeDetail) => state === 'draining' || state === 'drained';

export function NodeState({ node: { state } }: { node: NodeDetail }) {
  const [name, tone] = STATES[state] ?? [];
  return <span className={`whole ${tone ?? ''}`}>{name ? t(name) : state}</span>;
}

/** A node in a choice. */
export function nodeLabel({ node_id, rack, state }: NodeDetail) {
  const name = STATES[state] ? t(STATES[state][0]) : state;
  return [t('Node {id}', { id: String(node_id) }), rack, state !== 'online' && name].filter(Boolean).join(' · ');
}

export function DrainDialog({ node: node_id, undo }: { node: number; undo: boolean }) {
  const { close } = useDialog();
  const change = useChange(() => call((undo ? undrainNode : drainNode)({ path: { node_id } })), close);
  const action = undo ? t('Undrain') : t('Drain');
  return (
    <Dialog title={`${action} · ${t('Node {id}', { id: String(node_id) })}`} action={action} change={change} size="md">
      <Text size="sm">
        {undo
          ? t('The node can lead again. It gets its partitions back with the next election of preferred leaders.')
          : t('The node keeps its replicas. It leads only partitions that no other node can lead, also after a restart.')}
      </Text>
    </Dialog>
  );
}
