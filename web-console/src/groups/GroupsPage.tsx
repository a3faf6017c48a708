// The list of consumer groups, with the largest lag first.

import { Group, Text } from '@mantine/core';
import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import { call, type GroupStatsItem, listGroupStats, useSeesAll } from '../api';
import { count, duration } from '../lib/format';
import { curl, tidegate } from '../lib/shell';
import { t } from '../lib/text';
import { CopyMenu } from '../ui/Copy';
import { Amount, DataTable, NameFilter, useListQuery } from '../ui/DataTable';
import { Empty, Loaded } from '../ui/Failure';
import { Page, TopicLink } from '../ui/Page';
import { Status } from '../ui/Status';
import { trend } from './trend';

export function GroupsPage() {
  return (
    <Page
      title={t('Groups')}
      actions={<CopyMenu commands={{ curl: curl('/v1/stats/groups?sort=lag'), tidegate: tidegate('group', 'list') }} />}
    >
      <Group>
        <NameFilter label={t('Filter groups')} />
      </Group>
      <GroupTable />
    </Page>
  );
}

export function GroupLink({ group }: { group: string }) {
  return (
    <Link to="/groups/$group" params={{ group }} className="name" title={group}>
      {group}
    </Link>
  );
}

export function GroupTrend({ group }: { group: GroupStatsItem }) {
  const { tone, summary, reason } = trend(group);
  return (
    <Status tone={tone} title={reason}>
      {summary}
    </Status>
  );
}

/** All groups, or those of one topic. */
export function GroupTable({ topic }: { topic?: string }) {
  const query = { ...useListQuery(['lag', 'name', 'members']), topic };
  const groups = useQuery({
    queryKey: ['groups', query],
    queryFn: () => call(listGroupStats({ query })),
    placeholderData: keepPreviousData,
  });
  const seesAll = useSeesAll();
  return (
    <Loaded query={groups}>
      {({ items, total }) =>
        total === 0 && !seesAll && !query.contains ? (
          <Empty title={t('There are no groups that you are allowed to see.')} />
        ) : total === 0 ? (
          <Empty title={query.contains ? t('No group has this name.') : t('There are no groups yet.')}>
            {!query.contains && (
              <Text size="sm" c="dimmed">
                {t('A group appears when its first consumer joins:')}
              </Text>
            )}
            {!query.contains && <code className="mono">tidegate consume {topic ?? 'TOPIC'} --group billing --follow</code>}
          </Empty>
        ) : (
          <DataTable
            label={t('Groups')}
            rows={items}
            rowKey={(row) => row.group_id}
            list={{ ...query, total }}
            columns={[
              {
                title: t('Group'),
                sort: 'name',
                cell: (row) => <GroupLink group={row.group_id} />,
              },
              { title: t('Trend'), cell: (row) => <GroupTrend group={row} /> },
              {
                title: t('Topics'),
                isMinor: true,
                cell: ({ topics: [first], topic_count }) => (
                  <span className="whole">
                    {first && <TopicLink topic={topic ?? first} />}{' '}
                    {topic_count > 1 && <span className="dimmed">{t('and {n} more', { n: topic_count - 1 })}</span>}
                  </span>
                ),
              },
              {
                title: t('Members'),
                sort: 'members',
                isNumber: true,
                isMinor: true,
                cell: (row) => <Amount value={row.member_count} format={count} />,
              },
              { title: t('Lag'), sort: 'lag', isNumber: true, cell: (row) => <Amount value={row.lag_records} format={count} /> },
              {
                title: t('Oldest unread'),
                isNumber: true,
                isMinor: true,
                cell: (row) => <Amount value={row.lag_seconds} format={duration} />,
              },
            ]}
          />
        )
      }
    </Loaded>
  );
}
