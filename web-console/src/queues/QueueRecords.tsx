// The open records and the dead letters of a queue.

import { Button, Group, NativeSelect, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import {
  call,
  discardDeadLetters,
  peekQueue,
  type QueueDetail,
  type QueuedRecord,
  type QueueStatus,
  redriveDeadLetters,
  useChange,
} from '../api';
import { count, time } from '../lib/format';
import { parseWithRecords } from '../lib/json';
import { t } from '../lib/text';
import { useDialog, useQueryState } from '../lib/url';
import { type Column, DataTable, PAGE_ROWS } from '../ui/DataTable';
import { Dialog, notify } from '../ui/Dialog';
import { Empty, Failure, Loaded } from '../ui/Failure';
import { Section } from '../ui/Page';
import { recordStates } from './state';

const STATES = ['dead', 'ready', 'delayed', 'leased', 'blocked', 'dead_lettering'] as const;
const TEXT_MAX = 200;

type Choice = 'redrive' | 'discard';

export function Shortened({ text }: { text?: string }) {
  const start = text?.slice(0, TEXT_MAX);
  return (
    <span className="name" title={start}>
      {start ?? '–'}
    </span>
  );
}

function useChoice(queue: string, onSuccess = () => {}) {
  return useChange(
    async ({ choice, offset }: { choice: Choice; offset?: number }) => {
      const request = { path: { queue }, body: offset === undefined ? {} : { offsets: [offset] } };
      const { count: n } = await call(choice === 'redrive' ? redriveDeadLetters(request) : discardDeadLetters(request));
      return choice === 'redrive' ? t('Redriven: {n}.', { n }) : t('Discarded: {n}.', { n });
    },
    (message) => (notify(message), onSuccess()),
  );
}

export function QueueRecords({ queue: { name: queue }, status }: { queue: QueueDetail; status: QueueStatus }) {
  const [search, change] = useQueryState<'state'>();
  const dialog = useDialog<Choice>();
  const choose = useChoice(queue);
  const state = STATES.find((it) => it === search.state) ?? STATES.find((it) => status[it] > 0) ?? 'ready';
  const query = useQuery({
    queryKey: ['queue-records', queue, state],
    queryFn: async () => {
      const page = await call(peekQueue({ path: { queue }, query: { state, max_records: PAGE_ROWS }, parse: parseWithRecords }));
      return page.records;
    },
  });

  const states = STATES.map((value) => ({ value, label: `${recordStates()[value]} (${count(status[value])})` }));
  const actions = (
    <>
      {state === 'dead' && status.dead > 0 && (
        <>
          <Button variant="default" onClick={() => dialog.open('discard')}>
            {t('Discard all')}
          </Button>
          <Button variant="default" onClick={() => dialog.open('redrive')}>
            {t('Redrive all')}
          </Button>
        </>
      )}
      <NativeSelect aria-label={t('State')} data={states} value={state} onChange={({ target }) => change({ state: target.value }, true)} />
    </>
  );
  const buttons = ({ dead_letter_offset: offset }: QueuedRecord) => (
    <Group gap={4} justify="flex-end">
      {(['redrive', 'discard'] as const).map((choice) => (
        <Button
          key={choice}
          size="compact-sm"
          variant="default"
          onClick={() => (change({ state }, true), choose.mutate({ choice, offset }))}
        >
          {choice === 'redrive' ? t('Redrive') : t('Discard')}
        </Button>
      ))}
    </Group>
  );
  const columns = [...columnsOf(state), ...(state === 'dead' ? [{ title: t('Action'), isNumber: true, cell: buttons }] : [])];
  return (
    <Section title={t('Records')} actions={actions}>
      <Failure error={choose.error} />
      <Loaded query={query}>
        {(rows) =>
          rows.length === 0 ? (
            <Empty title={t('No record is in this state.')} />
          ) : (
            <DataTable label={t('Records')} rows={rows} rowKey={(row) => row.dead_letter_offset ?? row.id} columns={columns} />
          )
        }
      </Loaded>
      {status[state] > PAGE_ROWS && <Text size="sm">{t('Only the first {n} are listed.', { n: query.data?.length ?? PAGE_ROWS })}</Text>}
      {(dialog.name === 'redrive' || dialog.name === 'discard') && <ChoiceDialog queue={queue} choice={dialog.name} n={status.dead} />}
    </Section>
  );
}

function columnsOf(state: string): Column<QueuedRecord>[] {
  const place = ({ topic, partition, offset }: QueuedRecord) => (
    <Link to="/topics/$topic" params={{ topic }} search={{ record: `${partition}:${offset}` }} className="name">
      {`${topic}-${partition}@${offset}`}
    </Link>
  );
  const reason = (row: QueuedRecord) =>
    state === 'dead' ? row.headers?.find((header) => header.name === '__dlq.errors.message')?.value : row.error;
  const more: Record<string, Column<QueuedRecord>> = {
    delayed: {
      title: t('Due'),
      isMinor: true,
      cell: (row) => <span className="whole">{row.due_at ? time(row.due_at).slice(0, 19) : '–'}</span>,
    },
    leased: { title: t('Worker'), isMinor: true, cell: (row) => <Shortened text={row.worker} /> },
  };
  return [
    { title: t('Record'), cell: place },
    { title: t('Key'), isMinor: true, cell: (row) => <Shortened text={row.key ?? row.key_base64} /> },
    { title: t('Value'), isMinor: true, cell: (row) => <Shortened text={(row.value as string | undefined) ?? row.text ?? row.base64} /> },
    ...(more[state] ? [more[state]] : []),
    { title: t('Last error'), cell: (row) => <Shortened text={reason(row)} /> },
  ];
}

function ChoiceDialog({ queue, choice, n }: { queue: string; choice: Choice; n: number }) {
  const change = useChoice(queue, useDialog().close);
  const isRedrive = choice === 'redrive';
  const title = isRedrive ? t('Redrive all') : t('Discard all');
  return (
    <Dialog
      title={title}
      action={title}
      change={{ ...change, mutate: () => change.mutate({ choice }) }}
      confirm={isRedrive ? undefined : queue}
    >
      <Text size="sm">
        {isRedrive
          ? t('{n} {n|dead letter|dead letters} will be delivered to the workers again. Nothing is written to a topic.', { n })
          : t('{n} {n|dead letter|dead letters} cannot be redriven after this.', { n })}
      </Text>
    </Dialog>
  );
}
