// A consumer group's page: its lag trend, its members, and its offset in each partition.

import { Alert, Badge, Button, NativeSelect, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Link, useNavigate, useParams } from '@tanstack/react-router';
import { History, Trash } from 'lucide-react';
import { useState } from 'react';
import {
  call,
  deleteGroup,
  deleteOffsets,
  getGroup,
  getGroupStats,
  type GroupDetail,
  type GroupHistory,
  type PartitionName,
  useChange,
} from '../api';
import { compact, count, duration, perSecond } from '../lib/format';
import { curl, tidegate } from '../lib/shell';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { Chart, Charts } from '../ui/Chart';
import { CopyMenu } from '../ui/Copy';
import { Amount, DataTable } from '../ui/DataTable';
import { Dialog, notify } from '../ui/Dialog';
import { Loaded } from '../ui/Failure';
import { Stats, Page, Section, TopicLink } from '../ui/Page';
import { ResetDialog } from './ResetDialog';
import { ALERT_COLOURS } from '../ui/Status';
import { trend } from './trend';

export function GroupPage() {
  const path = useParams({ from: '/groups/$group' });
  const dialog = useDialog<'reset' | 'delete'>();
  const query = useQuery({
    queryKey: ['group', path.group],
    queryFn: () => Promise.all([call(getGroup({ path })), call(getGroupStats({ path }))]),
  });
  const commands = {
    curl: curl(`/v1/groups/${encodeURIComponent(path.group)}`),
    tidegate: tidegate('group', 'describe', '--', path.group),
  };
  const actions = query.data && (
    <>
      <CopyMenu commands={commands} />
      <Button variant="default" leftSection={<Trash />} onClick={() => dialog.open('delete')}>
        {t('Delete')}
      </Button>
      <Button leftSection={<History />} onClick={() => dialog.open('reset')}>
        {t('Reset offsets')}
      </Button>
    </>
  );
  return (
    <Page title={path.group} parent={{ to: '/groups', label: t('Groups') }} actions={actions}>
      <Loaded query={query}>
        {([group, history]) => (
          <>
            <Summary group={group} history={history} />
            <Members group={group} />
            <Partitions group={group} />
            {dialog.name === 'reset' && <ResetDialog group={group} />}
            {dialog.name === 'delete' && <DeleteDialog detail={group} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Summary({ group, history }: { group: GroupDetail; history: GroupHistory }) {
  const unavailable = group.partitions.filter((it) => it.lag_records === undefined).length;
  const { tone, summary, reason, next } = trend({
    ...history,
    lag_records: group.lag_records,
    member_count: group.members.length,
    unavailable_partitions: unavailable,
  });
  const states: Record<string, string> = { empty: t('Empty'), reconciling: t('Rebalancing'), stable: t('Stable') };
  return (
    <>
      <Alert role="status" color={ALERT_COLOURS[tone]} title={summary}>
        {reason} {next}
      </Alert>
      <Stats
        items={[
          [t('Lag'), count(group.lag_records)],
          [t('Oldest unread'), group.lag_seconds === undefined ? '–' : duration(group.lag_seconds)],
          [t('Read'), perSecond(count(history.current.read))],
          [t('Written'), perSecond(count(history.current.written))],
          [t('Members'), count(group.members.length)],
          [t('State'), states[group.state] ?? group.state],
        ]}
      />
      <Charts title={t('Trend')}>
        <Chart title={t('Lag in records')} history={history} format={compact} series={[[t('Lag'), (it) => it.lag_records]]} />
        <Chart
          title={t('Records per second')}
          history={history}
          format={compact}
          series={[
            [t('Written'), (it) => it.written],
            [t('Read'), (it) => it.read],
          ]}
        />
      </Charts>
    </>
  );
}

/** `orders: 0–3, 7` for each topic. */
function owned(partitions: PartitionName[]): string {
  const topics = [...new Set(partitions.map((it) => it.topic))].map((topic) => {
    const numbers = new Set(partitions.filter((it) => it.topic === topic).map((it) => it.partition));
    const ranges = [...numbers]
      .filter((first) => !numbers.has(first - 1))
      .map((first) => {
        let last = first;
        while (numbers.has(last + 1)) last++;
        return first === last ? first : `${first}–${last}`;
      });
    return `${topic}: ${ranges.join(', ')}`;
  });
  return topics.join('; ');
}

function Members({ group }: { group: GroupDetail }) {
  if (group.members.length === 0) return null;
  const lag = (member: string) => group.partitions.reduce((sum, it) => sum + (it.member_id === member ? (it.lag_records ?? 0) : 0), 0);
  return (
    <Section title={t('Members')}>
      <DataTable
        label={t('Members')}
        pageName="members"
        rows={group.members}
        rowKey={(row) => row.member_id}
        columns={[
          {
            title: t('Member'),
            cell: (row) => (
              <>
                <span className="name" title={row.member_id}>
                  {row.member_id}
                </span>{' '}
                {row.kafka_protocol && (
                  <Badge variant="default" tt="none" mr={4}>
                    {`Kafka ${row.kafka_protocol}`}
                  </Badge>
                )}
                {row.away && (
                  <Badge variant="light" tt="none">
                    {t('Away')}
                  </Badge>
                )}
              </>
            ),
          },
          { title: t('Client'), isMinor: true, cell: (row) => <span className="name dimmed">{row.client_id || '–'}</span> },
          {
            title: t('Partitions'),
            cell: (row) => (
              <Text size="sm" style={{ overflowWrap: 'anywhere' }}>
                {owned(row.assignment) || '–'}
                {row.revoking.length > 0 && (
                  <span className="warning"> · {t('revoking {partitions}', { partitions: owned(row.revoking) })}</span>
                )}
              </Text>
            ),
          },
          { title: t('Lag'), isNumber: true, cell: (row) => <Amount value={lag(row.member_id)} format={count} /> },
        ]}
      />
    </Section>
  );
}

function Partitions({ group }: { group: GroupDetail }) {
  if (group.partitions.length === 0) return null;
  return (
    <Section title={t('Partitions')}>
      <DataTable
        label={t('Partitions')}
        rows={group.partitions}
        rowKey={(row) => `${row.topic}/${row.partition}`}
        columns={[
          { title: t('Topic'), cell: (row) => <TopicLink topic={row.topic} /> },
          { title: t('Partition'), isNumber: true, cell: (row) => row.partition },
          {
            title: t('Next offset'),
            isNumber: true,
            cell: ({ topic, partition, next_offset: next }) =>
              next === undefined ? (
                '–'
              ) : (
                <Link
                  to="/topics/$topic"
                  params={{ topic }}
                  search={{ view: 'oldest', partition: String(partition), offset: String(next) }}
                  title={t('Show the unread records')}
                >
                  {next}
                </Link>
              ),
          },
          { title: t('End'), isNumber: true, isMinor: true, cell: (row) => row.latest_offset ?? '–' },
          { title: t('Lag'), isNumber: true, cell: (row) => <Amount value={row.lag_records} format={count} /> },
          { title: t('Oldest unread'), isNumber: true, isMinor: true, cell: (row) => <Amount value={row.lag_seconds} format={duration} /> },
          { title: t('Member'), isMinor: true, cell: (row) => <span className="name dimmed">{row.member_id ?? '–'}</span> },
        ]}
      />
    </Section>
  );
}

/** Deletes the group, or its offsets in a topic that no member reads. */
function DeleteDialog({ detail }: { detail: GroupDetail }) {
  const group = detail.group_id;
  const navigate = useNavigate();
  const { close } = useDialog();
  const [topic, setTopic] = useState('');
  const read = new Set(detail.partitions.filter((it) => it.member_id !== undefined).map((it) => it.topic));
  // The choices stay as they are while the dialog is open.
  const [unread] = useState([...new Set(detail.partitions.map((it) => it.topic))].filter((it) => !read.has(it)));
  const whole = useChange(
    () => call(deleteGroup({ path: { group } })),
    () => (notify(t('{name} was deleted.', { name: group })), navigate({ to: '/groups', replace: true })),
  );
  const part = useChange(
    () => call(deleteOffsets({ path: { group }, query: { topic } })),
    () => (notify(t('The offsets were deleted.')), close()),
  );
  return (
    <Dialog title={topic ? t('Delete offsets') : t('Delete the group')} action={t('Delete')} change={topic ? part : whole} confirm={group}>
      {unread.length > 0 && (
        <NativeSelect
          label={t('Topic')}
          value={topic}
          data={[{ value: '', label: t('All') }, ...unread]}
          onChange={({ target }) => setTopic(target.value)}
        />
      )}
      <Text size="sm">
        {topic
          ? t("The group's offsets for this topic will be deleted. The records are kept.")
          : t("The group's offsets will be deleted. The records are kept.")}
      </Text>
    </Dialog>
  );
}
