// The list of queues.

import { Button, Group, NativeSelect, Text, TextInput } from '@mantine/core';
import { queryOptions, useQuery } from '@tanstack/react-query';
import { Link, useNavigate } from '@tanstack/react-router';
import { Plus } from 'lucide-react';
import { useState } from 'react';
import { call, ensureQueue, listQueues, type QueueDetail, type QueueStatus, useChange } from '../api';
import { count, duration } from '../lib/format';
import { curl, tidegate } from '../lib/shell';
import { t } from '../lib/text';
import { useDialog, useQueryState } from '../lib/url';
import { CopyMenu } from '../ui/Copy';
import { Amount, type Column, DataTable, NameFilter } from '../ui/DataTable';
import { Dialog } from '../ui/Dialog';
import { Empty, Loaded } from '../ui/Failure';
import { Page, TopicLink } from '../ui/Page';
import { QueueState } from './state';

async function allQueues(): Promise<QueueDetail[]> {
  const all = [];
  let page_token: string | undefined;
  do {
    const page = await call(listQueues({ query: { limit: 1_000, page_token } }));
    all.push(...page.items);
    page_token = page.next_page_token;
  } while (page_token);
  return all;
}

export const queuesQuery = queryOptions({ queryKey: ['queues'], queryFn: allQueues });

export function QueueLink({ queue }: { queue: string }) {
  return (
    <Link to="/queues/$queue" params={{ queue }} className="name" title={queue}>
      {queue}
    </Link>
  );
}

export function QueuesPage() {
  const query = useQuery(queuesQuery);
  const [{ q = '' }] = useQueryState<'q'>();
  const dialog = useDialog<'create'>();
  const rows = query.data?.filter((row) => [row.name, ...row.topics].some((name) => name.includes(q))) ?? [];
  const actions = (
    <>
      <CopyMenu commands={{ curl: curl('/v1/queues'), tidegate: tidegate('queue', 'list') }} />
      <Button leftSection={<Plus />} onClick={() => dialog.open('create')}>
        {t('Create a queue')}
      </Button>
    </>
  );
  const empty = (
    <Empty title={q ? t('No queue matches.') : t('There are no queues that you are allowed to see.')}>
      <Text size="sm" c="dimmed">
        {t('A queue delivers each record of its topics to one worker at a time, until the record is acknowledged.')}
      </Text>
    </Empty>
  );
  return (
    <Page title={t('Queues')} actions={actions}>
      <Group>
        <NameFilter label={t('Filter by name or topic')} />
      </Group>
      <Loaded query={query}>
        {() => (rows.length > 0 ? <DataTable label={t('Queues')} rows={rows} rowKey={(row) => row.name} columns={columns()} /> : empty)}
      </Loaded>
      {dialog.name === 'create' && <CreateDialog />}
    </Page>
  );
}

function columns(): Column<QueueDetail>[] {
  const statColumn = (title: string, of: (status: QueueStatus) => number | undefined, isMinor = true, format = count) => ({
    title,
    isMinor,
    isNumber: true,
    cell: ({ status }: QueueDetail) => <Amount value={status && of(status)} format={format} />,
  });
  const topics = ({ topics: [first, ...others] }: QueueDetail) => (
    <span className="whole">
      {first ? <TopicLink topic={first} /> : '–'}{' '}
      {others.length > 0 && <span className="dimmed">{t('and {n} more', { n: others.length })}</span>}
    </span>
  );
  return [
    { title: t('Queue'), cell: (row) => <QueueLink queue={row.name} /> },
    { title: t('State'), cell: (row) => <QueueState queue={row} /> },
    { title: t('Topics'), isMinor: true, cell: topics },
    statColumn(t('Ready'), (it) => it.ready + it.unread, false),
    statColumn(t('Blocked by key'), (it) => it.blocked),
    statColumn(t('Delayed'), (it) => it.delayed),
    statColumn(t('Leased'), (it) => it.leased),
    statColumn(t('Dead letters'), (it) => it.dead + it.dead_lettering),
    statColumn(t('Oldest ready'), (it) => it.oldest_ready_seconds, true, duration),
  ];
}

function CreateDialog() {
  const navigate = useNavigate();
  const [queue, setQueue] = useState('');
  const [topics, setTopics] = useState('');
  const [order, setOrder] = useState('none');
  const [filter, setFilter] = useState('');
  const body = { topics: topics.split(/[\s,]+/).filter(Boolean), order, filter: filter.trim() || undefined };
  const change = useChange(
    () => call(ensureQueue({ path: { queue }, body })),
    () => navigate({ to: '/queues/$queue', params: { queue }, replace: true }),
  );
  const orders = [
    { value: 'none', label: t('None') },
    { value: 'key', label: t('One record per key at a time') },
    { value: 'priority', label: t('Highest priority first') },
  ];
  return (
    <Dialog title={t('Create a queue')} action={t('Create')} change={change} isReady={queue !== '' && body.topics.length > 0}>
      <TextInput label={t('Name')} data-autofocus value={queue} onChange={({ target }) => setQueue(target.value.trim())} />
      <TextInput label={t('Topics')} placeholder="orders, refunds" value={topics} onChange={({ target }) => setTopics(target.value)} />
      <NativeSelect label={t('Order')} data={orders} value={order} onChange={({ target }) => setOrder(target.value)} />
      <TextInput label={t('Filter')} placeholder="value.total > 100" value={filter} onChange={({ target }) => setFilter(target.value)} />
    </Dialog>
  );
}
