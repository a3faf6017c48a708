// Changes the leaders of partitions.

import { Alert, Button, NativeSelect, Text } from '@mantine/core';
import { useState } from 'react';
import { call, createReassignment, electLeaders, type PartitionDetail, type TopicDetail, useChange } from '../api';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { Dialog, notify } from '../ui/Dialog';
import { nodeLabel, useBrokers } from './nodes';

type Props = { topic: string; partition: PartitionDetail };

const titleOf = (action: string, { partition }: PartitionDetail) =>
  `${action} · ${t('Partition {partition}', { partition: String(partition) })}`;

/** The buttons that concern all partitions of a topic, or of the cluster. */
export function SpreadButtons() {
  const { open } = useDialog<'spread' | 'elect'>();
  return (
    <>
      <Button variant="default" onClick={() => open('elect')}>
        {t('Elect preferred leaders')}
      </Button>
      <Button variant="default" onClick={() => open('spread')}>
        {t('Move replicas')}
      </Button>
    </>
  );
}

/** Without `topic`, the election is for all partitions. */
export function ElectDialog({ topic }: { topic?: TopicDetail }) {
  const { close } = useDialog();
  const partitions = topic?.partitions.map(({ partition }) => ({ topic: topic.name, partition }));
  const change = useChange(
    () => call(electLeaders({ body: { kind: 'preferred', partitions } })),
    ({ partitions }) => {
      const count = (result: string) => partitions.filter((it) => it.result === result).length;
      notify(t('New leaders: {elected}. Not available: {missing}.', { elected: count('elected'), missing: count('not-available') }));
      close();
    },
  );
  return (
    <Dialog title={`${t('Elect preferred leaders')} · ${topic?.name ?? t('All topics')}`} action={t('Elect')} change={change} size="md">
      <Text size="sm">{t('The first replica of each partition becomes its leader, if it is in sync and not drained.')}</Text>
    </Dialog>
  );
}

export function TransferDialog({ topic, partition: detail }: Props) {
  const { partition, replicas, leader, in_sync_replicas: inSync } = detail;
  const { close } = useDialog();
  // Another order of the replicas is a reassignment, which would stay running until all of them are in sync.
  const isComplete = inSync.length === replicas.length;
  const candidates = useBrokers().filter(
    ({ node_id: id, state }) => state === 'online' && id !== leader && inSync.includes(id) && (isComplete || id === replicas[0]),
  );
  const [chosen, setChosen] = useState<number>();
  const node = (candidates.find((it) => it.node_id === chosen) ?? candidates[0])?.node_id;
  const transfer = async () => {
    const reordered = [node!, ...replicas.filter((other) => other !== node)];
    if (node !== replicas[0]) await call(createReassignment({ body: { partitions: [{ topic, partition, replicas: reordered }] } }));
    await elect('preferred', topic, partition, node);
  };
  const change = useChange(transfer, close);
  return (
    <Dialog title={titleOf(t('Transfer leadership'), detail)} action={t('Elect')} change={change} isReady={node !== undefined} size="md">
      {node === undefined ? (
        <Alert color="yellow">{t('A transfer needs all replicas in sync, and another node that is not drained.')}</Alert>
      ) : (
        <NativeSelect
          label={t('Leader')}
          description={t('The node also becomes the first replica.')}
          data-autofocus
          value={node}
          data={candidates.map((it) => ({ value: String(it.node_id), label: nodeLabel(it) }))}
          onChange={({ target }) => setChosen(Number(target.value))}
        />
      )}
    </Dialog>
  );
}

export function UncleanDialog({ topic, partition }: Props) {
  const { close } = useDialog();
  const change = useChange(() => elect('unclean', topic, partition.partition), close);
  return (
    <Dialog title={titleOf(t('Unclean election'), partition)} action={t('Elect')} change={change} confirm={topic} size="md">
      <Alert color="red" title={t('Acknowledged records can be lost')}>
        {t('Records that the new leader does not have are lost permanently. Nothing is lost if you wait for a complete replica.')}
      </Alert>
    </Dialog>
  );
}

/** Throws unless the partition has a leader afterwards, and `wanted` if that is given. */
async function elect(kind: 'preferred' | 'unclean', topic: string, partition: number, wanted?: number) {
  const leader = (await call(electLeaders({ body: { kind, partitions: [{ topic, partition }] } }))).partitions[0]?.leader;
  if (leader === undefined || leader !== (wanted ?? leader)) throw new Error(t('No eligible replica is available to lead.'));
  notify(t('Node {id} leads the partition.', { id: String(leader) }));
}
