// The groups and the queues that are furthest behind.

import { Text } from '@mantine/core';
import { queryOptions, useQuery } from '@tanstack/react-query';
import { call, listGroupStats, type QueueDetail } from '../api';
import { GroupLink, GroupTrend } from '../groups/GroupsPage';
import { count, duration } from '../lib/format';
import { t } from '../lib/text';
import { QueueLink, queuesQuery } from '../queues/QueuesPage';
import { QueueState } from '../queues/state';
import { Amount, type Column, DataTable } from '../ui/DataTable';
import { Loaded } from '../ui/Failure';
import { Section } from '../ui/Page';

const LISTED = 5;

/** A stuck group need not have the largest lag, so more groups are loaded than are listed. */
export const groupsQuery = queryOptions({
  queryKey: ['groups-behind'],
  queryFn: async () => (await call(listGroupStats({ query: { sort: 'lag', limit: 50 } }))).items,
});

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
