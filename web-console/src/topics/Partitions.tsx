// The partitions of a topic. In a cluster of several brokers, their replicas and leaders can be moved.

import { ActionIcon, Button, Menu } from '@mantine/core';
import { useDidUpdate } from '@mantine/hooks';
import { Link } from '@tanstack/react-router';
import { Ellipsis } from 'lucide-react';
import { type PartitionDetail, queries, topicQuery } from '../api';
import { ElectDialog, SpreadButtons, TransferDialog, UncleanDialog } from '../cluster/leaders';
import { PartitionMoveDialog, SpreadDialog } from '../cluster/moveDialogs';
import { Moves, Replicas, useMoves } from '../cluster/Moves';
import { useBrokers } from '../cluster/nodes';
import { bytes, count } from '../lib/format';
import { curl, tidegate } from '../lib/shell';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { useWaits, type Wait, WaitsFor } from '../transactions/Waits';
import { CopyMenu } from '../ui/Copy';
import { Amount, type Column, DataTable } from '../ui/DataTable';
import { Section } from '../ui/Page';
import { Status } from '../ui/Status';
import { sizeBytes, useTopic } from './topic';

type DialogName = 'partitions' | 'spread' | 'elect' | `${'move' | 'transfer' | 'unclean'}-${number}`;

export function Partitions() {
  const topic = useTopic();
  const dialog = useDialog<DialogName>();
  const isCluster = useBrokers().length > 1;
  const moves = useMoves(isCluster).filter((move) => move.moving.some((it) => it.topic === topic.name));
  const moving = new Map(moves.flatMap((move) => move.moving.filter((it) => it.topic === topic.name)).map((it) => [it.partition, it]));
  // Moves are polled more often than the topic.
  useDidUpdate(() => void queries.invalidateQueries(topicQuery(topic.name)), [moving.size]);
  const waits = new Map(useWaits().map((wait) => [wait.partition, wait]));
  const size = sizeBytes(topic);
  const actions = (
    <>
      <CopyMenu commands={{ curl: curl(`/v1/topics/${topic.name}`), tidegate: tidegate('topic', 'describe', '--', topic.name) }} />
      {!topic.internal && (
        <Button variant="default" onClick={() => dialog.open('partitions')}>
          {t('Add partitions')}
        </Button>
      )}
      {isCluster && <SpreadButtons />}
    </>
  );
  const columns: Column<PartitionDetail>[] = [
    {
      title: t('Partition'),
      cell: ({ partition }) => (
        <Link to="/topics/$topic" params={{ topic: topic.name }} search={{ partition: String(partition) }} className="name">
          {partition}
        </Link>
      ),
    },
    { title: t('State'), cell: (row) => <State state={row.state} wait={waits.get(row.partition)} /> },
    { title: t('Leader'), isMinor: !isCluster, cell: (row) => row.leader ?? '–' },
    {
      title: t('Replicas'),
      isMinor: !isCluster,
      cell: (row) => <Replicas replicas={row.replicas} inSync={row.in_sync_replicas} move={moving.get(row.partition)} />,
    },
    { title: t('Start'), isNumber: true, isMinor: isCluster, cell: (row) => row.earliest_offset ?? '–' },
    { title: t('End'), isNumber: true, isMinor: isCluster, cell: (row) => row.latest_offset ?? '–' },
    { title: t('Size'), isNumber: true, isMinor: isCluster, cell: (row) => <Amount value={row.size_bytes} format={bytes} /> },
    {
      title: t('% of size'),
      isNumber: true,
      isMinor: true,
      cell: (row) => <Amount value={size && (100 * (row.size_bytes ?? 0)) / size} format={(share) => `${count(share)} %`} />,
    },
  ];
  if (isCluster)
    columns.push({ title: t('Action'), isNumber: true, cell: (row) => <PartitionMenu row={row} isMoving={moving.has(row.partition)} /> });
  const [kind, number] = dialog.name?.split('-') ?? [];
  const partition = topic.partitions[Number(number)];
  return (
    <>
      <Section title={t('Partitions')} actions={actions}>
        <DataTable
          label={t('Partitions')}
          pageName="partitions"
          rows={topic.partitions}
          rowKey={(row) => row.partition}
          columns={columns}
        />
      </Section>
      <Moves moves={moves} />
      {isCluster && (
        <>
          {kind === 'spread' && <SpreadDialog topic={topic} />}
          {kind === 'elect' && <ElectDialog topic={topic} />}
          {partition && kind === 'move' && <PartitionMoveDialog topic={topic.name} partition={partition} />}
          {partition && kind === 'transfer' && <TransferDialog topic={topic.name} partition={partition} />}
          {partition && kind === 'unclean' && partition.leader === undefined && <UncleanDialog topic={topic.name} partition={partition} />}
        </>
      )}
    </>
  );
}

function State({ state, wait }: { state: string; wait?: Wait }) {
  const states: Record<string, string> = {
    online: t('Online'),
    'read-only': t('Not writable'),
    offline: t('Offline'),
  };
  if (state === 'online' && wait)
    return (
      <span className="warning">
        <WaitsFor wait={wait} />
      </span>
    );
  return <Status tone={state === 'online' ? 'good' : 'bad'}>{states[state] ?? state}</Status>;
}

function PartitionMenu({ row: { partition, leader }, isMoving }: { row: PartitionDetail; isMoving: boolean }) {
  const { open } = useDialog<DialogName>();
  return (
    <Menu>
      <Menu.Target>
        <ActionIcon variant="default" display="flex" ml="auto" aria-label={t('Manage partition {id}', { id: String(partition) })}>
          <Ellipsis />
        </ActionIcon>
      </Menu.Target>
      <Menu.Dropdown>
        <Menu.Item disabled={isMoving} onClick={() => open(`move-${partition}`)}>
          {t('Move replicas')}
        </Menu.Item>
        {leader === undefined ? (
          <Menu.Item c="var(--bad)" onClick={() => open(`unclean-${partition}`)}>
            {t('Unclean election')}
          </Menu.Item>
        ) : (
          <Menu.Item disabled={isMoving} onClick={() => open(`transfer-${partition}`)}>
            {t('Transfer leadership')}
          </Menu.Item>
        )}
      </Menu.Dropdown>
    </Menu>
  );
}
