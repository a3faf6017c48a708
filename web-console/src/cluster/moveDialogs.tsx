// Moves replicas to other nodes. The plan is shown first, and exactly that plan is sent.

import { Alert, Checkbox, Group, NativeSelect, Text, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { type ReactNode, useState } from 'react';
import {
  call,
  createReassignment,
  isProblem,
  ONCE,
  type PartitionDetail,
  planReassignment,
  type ProposedMove,
  type TopicDetail,
  useChange,
} from '../api';
import { bytes, parseSize } from '../lib/format';
import { t } from '../lib/text';
import { toInteger, useDialog } from '../lib/url';
import { Amount, DataTable } from '../ui/DataTable';
import { Dialog, notify } from '../ui/Dialog';
import { Loaded } from '../ui/Failure';
import { nodeLabel, useBrokers } from './nodes';

const THROTTLE_MIN = 1_024;

/** The operator chooses the nodes of one partition. */
export function PartitionMoveDialog({ topic, partition }: { topic: string; partition: PartitionDetail }) {
  const [after, setAfter] = useState(partition.replicas);
  const move = { topic, partition: partition.partition, from: partition.replicas, to: after, size_bytes: partition.size_bytes };
  return (
    <PlanDialog
      title={`${t('Move replicas')} · ${t('Partition {partition}', { partition: String(partition.partition) })}`}
      planned={after.length ? [move] : undefined}
    >
      <NodeChoice nodes={after} onChange={setAfter} />
    </PlanDialog>
  );
}

/** The node plans how to spread the replicas of a topic, or of all topics, over the chosen nodes. */
export function SpreadDialog({ topic }: { topic?: TopicDetail }) {
  const brokers = useBrokers();
  const [nodes, setNodes] = useState(brokers.filter((node) => node.state === 'online').map((node) => node.node_id));
  const [raise, setRaise] = useState('');
  const body = { topics: topic && [topic.name], nodes, min_replication_factor: toInteger(raise) };
  const plan = useQuery({ ...ONCE, queryKey: ['move-plan', body], queryFn: ({ signal }) => call(planReassignment({ body, signal })) });
  const needsNodes = isProblem(plan.error) && plan.error.errors?.some((it) => it.code === 'too-few-nodes');
  const counts = brokers.slice(1).map((_, index) => ({ value: String(index + 2), label: t('At least {n}', { n: index + 2 }) }));
  return (
    <PlanDialog
      title={`${t('Move replicas')} · ${topic?.name ?? t('All topics')}`}
      planned={needsNodes ? undefined : (plan.data?.partitions ?? [])}
      showsTopics={!topic}
      instead={!plan.data && !needsNodes && <Loaded query={plan}>{() => null}</Loaded>}
    >
      <NodeChoice nodes={nodes} onChange={setNodes} />
      <NativeSelect
        label={t('Replicas')}
        value={raise}
        data={[{ value: '', label: t('Unchanged') }, ...counts]}
        onChange={({ target }) => setRaise(target.value)}
      />
    </PlanDialog>
  );
}

function NodeChoice({ nodes, onChange }: { nodes: number[]; onChange: (nodes: number[]) => void }) {
  const brokers = useBrokers();
  return (
    <Checkbox.Group label={t('Nodes')} value={nodes.map(String)} onChange={(ids) => onChange(ids.map(Number))}>
      <Group mt={4}>
        {brokers.map((node) => (
          <Checkbox key={node.node_id} value={String(node.node_id)} label={nodeLabel(node)} />
        ))}
      </Group>
    </Checkbox.Group>
  );
}

type Props = {
  title: string;
  /** Undefined if too few nodes are chosen. */
  planned?: ProposedMove[];
  showsTopics?: boolean;
  /** What is shown while there is no plan yet. */
  instead?: ReactNode;
  children: ReactNode;
};

function PlanDialog({ title, planned, showsTopics, instead, children }: Props) {
  const { close } = useDialog();
  const [limit, setLimit] = useState('');
  const throttle = toInteger(limit) ?? parseSize(limit.replace(/\/s\s*$/, ''));
  const isThrottleValid = limit.trim() === '' || (throttle ?? 0) >= THROTTLE_MIN;
  const rows = planned?.filter((row) => row.to.join() !== row.from.join()) ?? [];
  const partitions = rows.map(({ topic, partition, to }) => ({ topic, partition, replicas: to }));
  const change = useChange(
    () => call(createReassignment({ body: { partitions, throttle_bytes_per_second: throttle } })),
    ({ reassignment_id: id }) => (notify(t('Move {id} has started.', { id: String(id) })), close()),
  );
  const copied = (row: ProposedMove) => row.size_bytes && row.size_bytes * row.to.filter((node) => !row.from.includes(node)).length;
  return (
    <Dialog title={title} action={t('Apply')} change={change} isReady={rows.length > 0 && isThrottleValid}>
      {children}
      <TextInput
        label={t('Throttle')}
        description={t('Bytes per second for each node that gets replicas, such as 10 MiB.')}
        placeholder={t('No limit')}
        error={!isThrottleValid && t('Enter at least 1 KiB.')}
        value={limit}
        onChange={({ target }) => setLimit(target.value)}
      />
      {!planned && <Alert color="yellow">{t('Choose more nodes. Each replica of a partition needs a separate node.')}</Alert>}
      {rows.some((row) => row.to.length < row.from.length) && (
        <Alert color="yellow">{t('With fewer replicas, the partition survives fewer failures.')}</Alert>
      )}
      {instead || (planned && rows.length === 0 && <Text size="sm">{t('No replica would move.')}</Text>)}
      {rows.length > 0 && (
        <DataTable
          label={t('Plan')}
          pageName="plan"
          rows={rows}
          rowKey={(row) => `${row.topic}-${row.partition}`}
          columns={[
            {
              title: t('Partition'),
              cell: (row) => <span className="name">{showsTopics ? `${row.topic}-${row.partition}` : row.partition}</span>,
            },
            { title: t('Before'), cell: (row) => row.from.join(', ') },
            { title: t('After'), cell: (row) => <b>{row.to.join(', ')}</b> },
            { title: t('To copy'), isNumber: true, cell: (row) => <Amount value={copied(row)} format={bytes} /> },
          ]}
        />
      )}
    </Dialog>
  );
}
