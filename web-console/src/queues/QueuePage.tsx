// A queue's page: its statistics, the keys with the largest backlog, its records, and its webhook pushes.

import { Alert, Button, Code, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useNavigate, useParams } from '@tanstack/react-router';
import { Pause, Play, Trash } from 'lucide-react';
import {
  alterQueue,
  call,
  deleteQueue,
  getQueue,
  getQueueStats,
  type QueueDetail,
  type QueueHistory,
  type QueueStatus,
  testPush,
  useChange,
} from '../api';
import { compact, count, duration, time } from '../lib/format';
import { curl, tidegate } from '../lib/shell';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { Chart, Charts } from '../ui/Chart';
import { CopyMenu } from '../ui/Copy';
import { DataTable } from '../ui/DataTable';
import { Dialog, notify } from '../ui/Dialog';
import { Failure, Loaded } from '../ui/Failure';
import { Stats, Page, Section, TopicLink } from '../ui/Page';
import { QueueRecords, Shortened } from './QueueRecords';
import { isDisabled, QueueState, recordStates } from './state';

export function QueuePage() {
  const path = useParams({ from: '/queues/$queue' });
  const dialog = useDialog<'delete'>();
  const query = useQuery({ queryKey: ['queue', path.queue], queryFn: () => call(getQueue({ path })) });
  const history = useQuery({ queryKey: ['queue-history', path.queue], queryFn: () => call(getQueueStats({ path })) });
  const pause = useChange((paused: boolean) => call(alterQueue({ path, body: { paused } })));
  const isPaused = query.data?.paused;
  const commands = {
    curl: curl(`/v1/queues/${encodeURIComponent(path.queue)}`),
    tidegate: tidegate('queue', 'describe', '--', path.queue),
  };
  const actions = query.data && (
    <>
      <CopyMenu commands={commands} />
      <Button variant="default" leftSection={<Trash />} onClick={() => dialog.open('delete')}>
        {t('Delete')}
      </Button>
      <Button leftSection={isPaused ? <Play /> : <Pause />} loading={pause.isPending} onClick={() => pause.mutate(!isPaused)}>
        {isPaused ? t('Resume') : t('Pause')}
      </Button>
    </>
  );
  return (
    <Page title={path.queue} parent={{ to: '/queues', label: t('Queues') }} actions={actions}>
      <Failure error={pause.error} />
      <Loaded query={query}>
        {({ status, ...queue }) =>
          status && (
            <>
              <Summary queue={queue} status={status} />
              <Loaded query={history}>{(history) => <Rates history={history} />}</Loaded>
              <Keys status={status} />
              <QueueRecords queue={queue} status={status} />
              <Pushes queue={queue} status={status} />
              <Settings queue={queue} />
              {dialog.name === 'delete' && <DeleteDialog queue={queue.name} />}
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

type Props = { queue: QueueDetail; status: QueueStatus };

function Summary({ queue, status }: Props) {
  const { lost, expired, compacted } = status.totals;
  return (
    <>
      {status.stalls.map(({ detail }) => (
        <Alert key={detail} role="status" color="red" title={isDisabled({ ...queue, status }) ? t('Disabled') : t('Stalled')}>
          {detail}
        </Alert>
      ))}
      {lost + expired + compacted > 0 && (
        <Alert role="status" color={lost > 0 ? 'red' : 'yellow'}>
          {t('Not delivered: {lost} deleted by their topic, {expired} expired, {compacted} compacted.', { lost, expired, compacted })}
        </Alert>
      )}
      <Stats
        items={[
          [t('State'), <QueueState queue={{ ...queue, status }} />],
          [t('Ready'), count(status.ready + status.unread)],
          [t('Oldest ready'), status.oldest_ready_seconds === undefined ? '–' : duration(status.oldest_ready_seconds)],
          [t('Leased'), count(status.leased)],
          [t('Idle workers'), count(status.waiting_workers)],
          [t('Acknowledged'), count(status.totals.acknowledged)],
          [t('Cancelled'), count(status.totals.cancelled)],
        ]}
      />
    </>
  );
}

function Rates({ history }: { history: QueueHistory }) {
  return (
    <Charts title={t('Trend')}>
      <Chart
        title={t('Open records')}
        history={history}
        format={compact}
        series={[
          [t('Ready'), (it) => it.ready],
          [t('Blocked by key'), (it) => it.blocked],
        ]}
      />
      <Chart
        title={t('Records per second')}
        history={history}
        format={compact}
        series={[
          [t('Acknowledged'), (it) => it.acknowledged],
          [t('Dead letters'), (it) => it.dead_lettered],
        ]}
      />
    </Charts>
  );
}

function Keys({ status: { longest_keys: keys = [] } }: { status: QueueStatus }) {
  if (keys.length === 0) return null;
  return (
    <Section title={t('Keys with the most records')}>
      <DataTable
        label={t('Keys with the most records')}
        pageName="keys"
        rows={keys}
        rowKey={(row) => `${row.topic} ${row.key}`}
        columns={[
          { title: t('Key'), cell: (row) => <Shortened text={row.key} /> },
          { title: t('Topic'), isMinor: true, cell: (row) => <TopicLink topic={row.topic} /> },
          { title: t('First record'), isMinor: true, cell: (row) => recordStates()[row.state] ?? row.state },
          { title: t('Last error'), cell: (row) => <Shortened text={row.error} /> },
          { title: t('Failures'), isNumber: true, isMinor: true, cell: (row) => count(row.failures) },
          { title: t('Records'), isNumber: true, cell: (row) => count(row.records) },
        ]}
      />
    </Section>
  );
}

function Pushes({ queue: { name: queue, push }, status }: Props) {
  const test = useChange(
    () => call(testPush({ path: { queue } })),
    ({ status, error }) => notify(error ?? t('The endpoint returned {status}.', { status: String(status) })),
  );
  if (!push) return null;
  const { breaker_open, failing_since, window = 0, attempts = [] } = status.push ?? {};
  const action = (
    <Button variant="default" loading={test.isPending} onClick={() => test.mutate()}>
      {t('Send a test')}
    </Button>
  );
  return (
    <Section title={t('Pushes')} actions={action}>
      <Failure error={test.error} />
      {failing_since !== undefined && (
        <Alert role="status" color="red">
          {t('The endpoint has accepted no record since {time}.', { time: time(failing_since).slice(0, 19) })}
        </Alert>
      )}
      <Text size="sm" style={{ overflowWrap: 'anywhere' }}>
        <Code>{push.url}</Code>{' '}
        {breaker_open
          ? t('The circuit breaker is open: only probe requests are sent to the endpoint.')
          : t('Concurrent requests: {n}.', { n: window })}
      </Text>
      {attempts.length > 0 && (
        <DataTable
          label={t('Pushes')}
          pageName="pushes"
          rows={attempts}
          rowKey={(row) => `${row.time} ${row.id}`}
          columns={[
            { title: t('Time'), cell: (row) => time(row.time).slice(11) },
            { title: 'webhook-id', isMinor: true, cell: (row) => <span className="name mono">{row.id}</span> },
            { title: t('Response'), cell: (row) => <Shortened text={row.error ?? String(row.status)} /> },
            { title: t('Records'), isNumber: true, isMinor: true, cell: (row) => count(row.records) },
            { title: 'ms', isNumber: true, cell: (row) => count(row.duration_ms) },
          ]}
        />
      )}
    </Section>
  );
}

function Settings({ queue }: { queue: QueueDetail }) {
  const { first_ms, factor, max_ms } = queue.backoff;
  const { header_names, attempts_topic, disable_after_ms } = queue.push ?? {};
  const rows = [
    ['topics', queue.topics.map((topic) => <div key={topic}>{<TopicLink topic={topic} />}</div>)],
    ['filter', queue.filter],
    ['order', queue.order],
    ['lease_ms', duration(queue.lease_ms / 1_000)],
    ['max_deliveries', queue.max_deliveries < 0 ? '∞' : queue.max_deliveries],
    ['backoff', `${duration(first_ms / 1_000)} × ${factor} ≤ ${duration(max_ms / 1_000)}`],
    ['on_expiry', queue.on_expiry],
    ['dead_letter_topic', queue.dead_letter_topic && <TopicLink topic={queue.dead_letter_topic} />],
    ['push.header_names', header_names?.join(', ')],
    ['push.attempts_topic', attempts_topic && <TopicLink topic={attempts_topic} />],
    ['push.disable_after_ms', disable_after_ms && (disable_after_ms < 0 ? '∞' : duration(disable_after_ms / 1_000))],
    ['runs_as', queue.runs_as],
  ] as const;
  return (
    <Section title={t('Settings')}>
      <DataTable
        label={t('Settings')}
        pageName="settings"
        rows={rows.filter(([, value]) => value)}
        rowKey={([name]) => name}
        columns={[
          { title: t('Name'), cell: ([name]) => <span className="mono">{name}</span> },
          { title: t('Value'), cell: ([, value]) => value },
        ]}
      />
    </Section>
  );
}

function DeleteDialog({ queue }: { queue: string }) {
  const navigate = useNavigate();
  const change = useChange(
    () => call(deleteQueue({ path: { queue } })),
    () => (notify(t('{name} was deleted.', { name: queue })), navigate({ to: '/queues', replace: true })),
  );
  return (
    <Dialog title={t('Delete the queue')} action={t('Delete')} change={change} confirm={queue}>
      <Text size="sm">{t("The queue's delivery progress will be lost. Its topics and its dead letters are kept.")}</Text>
    </Dialog>
  );
}
