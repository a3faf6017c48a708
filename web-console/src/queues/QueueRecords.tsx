// The open records and the dead letters of a queue.

import { Button, Group, NativeSelect, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import {
  call,
  discardDeadLetters,
  peekQueue,
  pollMs,
  type QueueDetail,
  type QueuedRecord,
  type QueueStatus,
  redriveDeadLetters,
  useChange,
} from '../api';
import { count, time } from '../lib/format';
import { parseWithRecords } from '../lib/json';
import { t } from '../lib/text';
import { toInteger, useDialog, useQueryState } from '../lib/url';
import { type Column, DataTable, NameFilter, PAGE_ROWS } from '../ui/DataTable';
import { Dialog, notify } from '../ui/Dialog';
import { Empty, Failure, Loaded } from '../ui/Failure';
import { Section } from '../ui/Page';
import { DeadLetterFailedDialog, JobDialog, RetryFailedDialog } from './jobs';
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

export function QueueRecords({ queue, status }: { queue: QueueDetail; status: QueueStatus }) {
  const [search, change] = useQueryState<'state' | 'q' | 'page'>();
  const dialog = useDialog<Choice | 'job' | 'retry-failed' | 'dead-letter-failed'>();
  const state = STATES.find((it) => it === search.state) ?? STATES.find((it) => status[it] > 0) ?? 'ready';

  const states = STATES.map((value) => ({ value, label: `${recordStates()[value]} (${count(status[value])})` }));
  const opener = (name: NonNullable<typeof dialog.name>, label: string) => (
    <Button variant="default" onClick={() => dialog.open(name)}>
      {label}
    </Button>
  );
  const actions = (
    <>
      {status.delayed > 0 && opener('retry-failed', t('Retry failed jobs'))}
      {status.delayed > 0 && opener('dead-letter-failed', t('Dead-letter failed jobs'))}
      {opener('job', t('Look up a job'))}
      <NativeSelect
        aria-label={t('State')}
        data={states}
        value={state}
        onChange={({ target }) => change({ state: target.value, q: undefined, page: undefined }, true)}
      />
    </>
  );
  return (
    <Section title={t('Records')} actions={actions}>
      {state === 'dead' ? (
        <DeadLetters queue={queue.name} total={status.dead} />
      ) : (
        <OpenRecords queue={queue.name} state={state} total={status[state]} />
      )}
      {(dialog.name === 'redrive' || dialog.name === 'discard') && <ChoiceDialog queue={queue.name} choice={dialog.name} n={status.dead} />}
      {dialog.name === 'job' && <JobDialog queue={queue.name} />}
      {dialog.name === 'retry-failed' && <RetryFailedDialog queue={queue.name} />}
      {dialog.name === 'dead-letter-failed' && <DeadLetterFailedDialog queue={queue} />}
    </Section>
  );
}

function OpenRecords({ queue, state, total }: { queue: string; state: Exclude<(typeof STATES)[number], 'dead'>; total: number }) {
  const [, change] = useQueryState<'dialog' | 'job'>();
  const query = useQuery({
    queryKey: ['queue-records', queue, state],
    queryFn: () => call(peekQueue({ path: { queue }, query: { state, max_records: PAGE_ROWS }, parse: parseWithRecords })),
  });

  const button = ({ id }: QueuedRecord) => (
    <Button size="compact-sm" variant="default" onClick={() => change({ dialog: 'job', job: id })}>
      {t('Manage')}
    </Button>
  );
  const columns = [...columnsOf(state), { title: t('Action'), isNumber: true, cell: button }];
  return (
    <Loaded query={query}>
      {({ records }) =>
        records.length === 0 ? (
          <Empty title={t('No record is in this state.')} />
        ) : (
          <>
            <DataTable label={t('Records')} rows={records} rowKey={(row) => row.id} columns={columns} />
            {total > PAGE_ROWS && <Text size="sm">{t('Only the first {n} are listed.', { n: records.length })}</Text>}
          </>
        )
      }
    </Loaded>
  );
}

function DeadLetters({ queue, total }: { queue: string; total: number }) {
  const [{ q: search, page }, change] = useQueryState<'state' | 'q' | 'page'>();
  const dialog = useDialog<Choice>();
  const choose = useChoice(queue);
  // A response names only the next page, so the URL keeps the first offset of each page up to this one.
  const starts = page?.split('-') ?? [];
  const offset = toInteger(starts.at(-1));
  const query = useQuery({
    queryKey: ['dead-letters', queue, search, offset],
    queryFn: () =>
      call(
        peekQueue({
          path: { queue },
          query: { state: 'dead', newest_first: true, search, offset, max_records: PAGE_ROWS },
          parse: parseWithRecords,
        }),
      ),
    // A search reads up to 10,000 records, so it is not repeated.
    refetchInterval: (query) => !search && pollMs(query),
  });

  const buttons = ({ dead_letter_offset: offset }: QueuedRecord) => (
    <Group gap={4} justify="flex-end">
      {(['redrive', 'discard'] as const).map((choice) => (
        <Button
          key={choice}
          size="compact-sm"
          variant="default"
          onClick={() => (change({ state: 'dead' }, true), choose.mutate({ choice, offset }))}
        >
          {choice === 'redrive' ? t('Redrive') : t('Discard')}
        </Button>
      ))}
    </Group>
  );
  const columns = [...columnsOf('dead'), { title: t('Action'), isNumber: true, cell: buttons }];
  const next = query.data?.next_offset;
  const noMatch = next === undefined ? t('No dead letter matches.') : t('No match so far. The next page searches older dead letters.');
  return (
    <>
      <Group gap="xs">
        <NameFilter label={t('Search keys, values and errors')} />
        {/* These buttons ignore the search, so they are hidden during one. */}
        {total > 0 &&
          !search &&
          (['discard', 'redrive'] as const).map((choice) => (
            <Button key={choice} variant="default" onClick={() => dialog.open(choice)}>
              {choice === 'redrive' ? t('Redrive all') : t('Discard all')}
            </Button>
          ))}
      </Group>
      <Failure error={choose.error} />
      <Loaded query={query}>
        {({ records }) =>
          records.length === 0 ? (
            <Empty title={search ? noMatch : t('No record is in this state.')} />
          ) : (
            <DataTable
              label={t('Records')}
              pageName="letters"
              rows={records}
              rowKey={(row) => row.dead_letter_offset ?? row.id}
              columns={columns}
            />
          )
        }
      </Loaded>
      <Pager starts={starts} next={next} />
    </>
  );
}

function Pager({ starts, next }: { starts: string[]; next?: number }) {
  const [, change] = useQueryState<'page'>();
  if (starts.length === 0 && next === undefined) return null;
  return (
    <Group justify="flex-end" gap="xs">
      <Button variant="default" disabled={starts.length === 0} onClick={() => change({ page: starts.slice(0, -1).join('-') })}>
        {t('Previous page')}
      </Button>
      <Button variant="default" disabled={next === undefined} onClick={() => change({ page: [...starts, next].join('-') })}>
        {t('Next page')}
      </Button>
    </Group>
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
  const moment = (ms?: number) => <span className="whole">{ms ? time(ms).slice(0, 19) : '–'}</span>;
  const more: Record<string, Column<QueuedRecord>> = {
    dead: { title: t('Dead-lettered at'), cell: (row) => moment(row.dead_at) },
    delayed: { title: t('Due'), isMinor: true, cell: (row) => moment(row.due_at) },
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
