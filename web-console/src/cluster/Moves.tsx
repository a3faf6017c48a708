// Reassignments with their progress, and the replicas of a partition.

import { Badge, Button, Group, Progress, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import { call, cancelReassignment, listReassignments, type MovingPartition, pollMs, type ReassignmentDetail, useChange } from '../api';
import { bytes, perSecond } from '../lib/format';
import { t } from '../lib/text';
import { DataTable } from '../ui/DataTable';
import { notify } from '../ui/Dialog';
import { Failure } from '../ui/Failure';
import { Section } from '../ui/Page';
import { Status } from '../ui/Status';

const [LISTED_PARTITIONS, LISTED_ENDED] = [3, 10];
const WRAPPING = { root: { height: 'auto' }, label: { whiteSpace: 'normal', textAlign: 'left' } } as const;

/** The reassignments: the running ones, and then the last ones that have ended. The newest come first. */
export function useMoves(enabled: boolean) {
  const { data = [] } = useQuery({
    enabled,
    queryKey: ['moves'],
    queryFn: async () => (await call(listReassignments())).items.reverse(),
    refetchInterval: (query) => pollMs(query) && (query.state.data?.some(isRunning) ? 1_000 : 5_000),
  });
  return [...data.filter(isRunning), ...data.filter((move) => !isRunning(move)).slice(0, LISTED_ENDED)];
}

const isRunning = (move: ReassignmentDetail) => move.state === 'running';

export function Moves({ moves }: { moves: ReassignmentDetail[] }) {
  const cancel = useChange(
    (reassignment_id: number) => call(cancelReassignment({ path: { reassignment_id } })),
    () => notify(t('Partitions that had not finished moving are back on their original replicas.')),
  );
  if (moves.length === 0) return null;
  const states: Record<string, string> = { running: t('Running'), completed: t('Completed'), cancelled: t('Cancelled') };
  return (
    <Section title={t('Moves')}>
      <Failure error={cancel.error} />
      <DataTable
        label={t('Moves')}
        pageName="moves"
        rows={moves}
        rowKey={(row) => row.reassignment_id}
        columns={[
          { title: t('Id'), isMinor: true, cell: (row) => row.reassignment_id },
          { title: t('Partitions'), cell: (row) => <MoveProgress move={row} /> },
          {
            title: t('Throttle'),
            isNumber: true,
            isMinor: true,
            cell: ({ throttle_bytes_per_second: rate }) => (rate ? perSecond(bytes(rate)) : <span className="dimmed">–</span>),
          },
          {
            title: t('State'),
            cell: (row) => (
              <Group gap="xs" justify="space-between">
                <Status tone={isRunning(row) ? 'warning' : row.state === 'completed' ? 'good' : 'neutral'}>
                  {states[row.state] ?? row.state}
                </Status>
                {isRunning(row) && (
                  <Button
                    size="compact-sm"
                    variant="default"
                    aria-label={t('Cancel move {id}', { id: String(row.reassignment_id) })}
                    loading={cancel.isPending && cancel.variables === row.reassignment_id}
                    onClick={() => cancel.mutate(row.reassignment_id)}
                  >
                    {t('Cancel')}
                  </Button>
                )}
              </Group>
            ),
          },
        ]}
      />
    </Section>
  );
}

function MoveProgress({ move }: { move: ReassignmentDetail }) {
  const { moving, partition_count: total } = move;
  if (!isRunning(move)) return t('{n} {n|partition|partitions}', { n: total });
  const label = t('{done} of {total} moved', { done: total - moving.length, total });
  return (
    <>
      {label}
      <Progress size="sm" my={4} maw="24rem" value={Math.round(100 - (100 * moving.length) / total)} aria-label={label} />
      {moving.slice(0, LISTED_PARTITIONS).map(({ topic, partition, from, to, waiting_for }) => (
        <Text key={`${topic}-${partition}`} size="sm">
          <Link to="/topics/$topic/overview" params={{ topic }} className="name" title={topic}>
            {topic}-{partition}
          </Link>{' '}
          {from.join(', ')} → {to.join(', ')}{' '}
          <span className="dimmed">{t('waiting for nodes: {nodes}', { nodes: waiting_for.join(', ') })}</span>
        </Text>
      ))}
      {moving.length > LISTED_PARTITIONS && <Text size="sm">{t('and {n} more', { n: moving.length - LISTED_PARTITIONS })}</Text>}
    </>
  );
}

type Props = { replicas: number[]; inSync: number[]; move?: MovingPartition };

/** The nodes of a partition. A word says what is special about a replica, so that the colour is not needed. */
export function Replicas({ replicas, inSync, move }: Props) {
  return (
    <Group gap={4}>
      {replicas.map((node) => {
        const isAdded = move && !move.from.includes(node);
        const isLate = !isAdded && !inSync.includes(node);
        const notes = [isAdded && t('being added'), isLate && t('out of sync'), move && !move.to.includes(node) && t('being removed')];
        const note = notes.filter(Boolean).join(', ');
        return (
          <Badge key={node} variant="light" tt="none" radius="sm" styles={WRAPPING} color={isLate ? 'red' : note ? 'yellow' : 'gray'}>
            {note ? `${node}: ${note}` : node}
          </Badge>
        );
      })}
    </Group>
  );
}
