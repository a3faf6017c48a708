// The nodes of the cluster: their states and disks, and draining and replacing them.

import { List, Progress, Text, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { call, clusterQuery, drainNode, type NodeDetail, type NodeStats, replaceNode, undrainNode, useChange } from '../api';
import { bytes } from '../lib/format';
import { type Message, t } from '../lib/text';
import { useDialog } from '../lib/url';
import { Dialog, notify } from '../ui/Dialog';
import { Status, type Tone } from '../ui/Status';

const STATES: Record<string, [name: Message, tone: Tone]> = {
  online: ['Online', 'good'],
  fenced: ['Down', 'bad'],
  stopping: ['Stopping', 'warning'],
  draining: ['Draining', 'warning'],
  drained: ['Drained', 'warning'],
};

/** The nodes that store partitions. Replicas and leaders can move only if there are several. */
export const useBrokers = () => useQuery(clusterQuery).data?.nodes.filter((node) => node.roles.includes('broker')) ?? [];

export const isDrained = ({ state }: NodeDetail) => state === 'draining' || state === 'drained';

export function NodeState({ node: { state } }: { node: NodeDetail }) {
  const [name, tone] = STATES[state] ?? [];
  return <Status tone={tone ?? 'neutral'}>{name ? t(name) : state}</Status>;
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
          ? t('The node can lead again. It gets its partitions back within a minute.')
          : t('The node keeps its replicas. Even after a restart, it leads only partitions that no other node can lead.')}
      </Text>
    </Dialog>
  );
}

/** The used part of a disk in percent, if it is known. */
export const diskUse = ({ disk_free_bytes: free, disk_total_bytes: total }: Partial<NodeStats>) =>
  free === undefined || !total ? undefined : Math.round(100 - (100 * free) / total);

/** From this use on, a disk needs attention, in percent. */
export const NEARLY_FULL = 90;

export function Disk({ stats = {} }: { stats?: Partial<NodeStats> }) {
  const used = diskUse(stats);
  if (used === undefined) return <span className="dimmed">–</span>;
  return (
    <>
      <Text size="xs">{t('{free} free of {total}', { free: bytes(stats.disk_free_bytes!), total: bytes(stats.disk_total_bytes!) })}</Text>
      <Progress size="sm" value={used} color={used >= NEARLY_FULL ? 'red' : undefined} aria-label={t('Disk')} />
    </>
  );
}

export function ReplaceDialog({ node }: { node: NodeDetail }) {
  const { close } = useDialog();
  const [address, setAddress] = useState(node.peer_address ?? '');
  const id = String(node.node_id);
  const change = useChange(
    () => call(replaceNode({ path: { node_id: node.node_id }, body: { peer_address: address.trim() } })),
    () => (notify(t('Node {id} is a member again and is re-replicating its partitions.', { id })), close()),
  );
  return (
    <Dialog title={`${t('Replace')} · ${t('Node {id}', { id })}`} action={t('Replace')} change={change} size="md">
      <Text size="sm">{t('Replace a node only if its data is lost. Otherwise start it again.')}</Text>
      <List type="ordered" size="sm">
        <List.Item>{t('Start a node with the id {id} and an empty data directory.', { id })}</List.Item>
        <List.Item>{t('Check its address below, and confirm.')}</List.Item>
      </List>
      <TextInput label={t('Address for other nodes')} value={address} onChange={({ target }) => setAddress(target.value)} />
    </Dialog>
  );
}
