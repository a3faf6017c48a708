// The groups and the queues that are furthest behind.

import { Text } from '@mantine/core';
import { queryOptions, useQuery } from '@tanstack/react-query';
import { call, listGroupStats, type QueueDetail } from '../api';
import type { HealthProblem } from '../cluster/problems';
import { GroupLink, GroupTrend } from '../groups/GroupsPage';
import { trend } from '../groups/trend';
import { count, duration } from '../lib/format';
import { t } from '../lib/text';
import { QueueLink, queuesQuery } from '../queues/QueuesPage';
import { QueueState } from '../queues/state';
import { Amount, type Column, DataTable } from '../ui/DataTable';
import { Loaded } from '../ui/Failure';
import { Section } from '../ui/Page';

const LISTED = 5;
/** The most problems of groups, and of queues. Their lists have the others. */
const PROBLEMS_MAX = 2;

/** A stuck group need not have the largest lag, so more groups are loaded than are listed. */
const groupsQuery = queryOptions({
  queryKey: ['groups-behind'],
  queryFn: async () => (await call(listGroupStats({ query: { sort: 'lag', limit: 50 } }))).items,
});

export function useBacklogProblems(): HealthProblem[] {
  const groups = useQuery(groupsQuery).data ?? [];
  const queues = useQuery(queuesQuery).data ?? [];
  // A group with members comes first: one without may run only now and then.
  const byUrgency = groups.toSorted((a, b) => Number(b.member_count > 0) - Number(a.member_count > 0));
  const ofGroups = byUrgency.flatMap(({ group_id: group, ...facts }): HealthProblem[] => {
    const { summary, reason, next } = trend(facts);
    const waiting = t('{n} {n|record is|records are} waiting.', { n: facts.lag_records });
    const link: HealthProblem['link'] = { label: t('Open the group'), to: { to: '/groups/$group', params: { group } } };
    return next ? [{ tone: 'warning', title: `${t('Group')} ${group} · ${summary}`, reason: `${reason} ${waiting}`, next, link }] : [];
  });
  const ofQueues = queues.flatMap(({ name: queue, status }) =>
    (status?.stalls.slice(0, 1) ?? []).map(({ detail }): HealthProblem => ({
      tone: 'warning',
      title: `${t('Queue')} ${queue} · ${t('Stalled')}`,
      reason: detail,
      next: t('Fix this problem. The queue drops no records in the meantime.'),
      link: { label: t('Open the queue'), to: { to: '/queues/$queue', params: { queue } } },
    })),
  );
  return [...ofGroups.slice(0, PROBLEMS_MAX), ...ofQueues.slice(0, PROBLEMS_MAX)];
}

function Backlog<Row>({ title, none, rows, columns }: { title: string; none: string; rows: Row[]; columns: Column<Row>[] }) {
  if (rows.length > 0)
    return <DataTable label={title} rows={rows.slice(0, LISTED)} rowKey={(row) => rows.indexOf(row)} columns={columns} />;
  return (
    <Text className="panel" size="sm" c="dimmed" p="sm">
      {none}
    </Text>
  );
}

export function GroupBacklog() {
  const title = t('Groups that are furthest behind');
  return (
    <Section title={title}>
      <Loaded query={useQuery(groupsQuery)}>
        {(groups) => (
          <Backlog
            title={title}
            none={t('No group is behind.')}
            rows={groups.filter((row) => row.lag_records + row.unavailable_partitions > 0)}
            columns={[
              { title: t('Group'), cell: (row) => <GroupLink group={row.group_id} /> },
              { title: t('Trend'), cell: (row) => <GroupTrend group={row} /> },
              { title: t('Lag'), isNumber: true, cell: (row) => count(row.lag_records) },
              {
                title: t('Oldest unread'),
                isNumber: true,
                isMinor: true,
                cell: (row) => <Amount value={row.lag_seconds} format={duration} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Section>
  );
}

const waitingIn = ({ status }: QueueDetail) => (status ? status.ready + status.unread + status.blocked : 0);

export function QueueBacklog() {
  const title = t('Queues that are furthest behind');
  return (
    <Section title={title}>
      <Loaded query={useQuery(queuesQuery)}>
        {(queues) => (
          <Backlog
            title={title}
            none={t('No queue is behind.')}
            rows={queues.filter((row) => !row.status || waitingIn(row) > 0).sort((a, b) => waitingIn(b) - waitingIn(a))}
            columns={[
              { title: t('Queue'), cell: (row) => <QueueLink queue={row.name} /> },
              { title: t('State'), cell: (row) => <QueueState queue={row} /> },
              { title: t('Lag'), isNumber: true, cell: (row) => <Amount value={row.status && waitingIn(row)} format={count} /> },
              {
                title: t('Oldest unread'),
                isNumber: true,
                isMinor: true,
                cell: (row) => <Amount value={row.status?.oldest_ready_seconds} format={duration} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Section>
  );
}
