// A topic's Records tab: a search or a live tail, and the actions on the listed records.

import { Alert, Anchor, Badge, Button, Group, Loader, Menu, Progress, Text } from '@mantine/core';
import { ChevronsUp, Download, Pause, Play, Repeat } from 'lucide-react';
import { type ReactNode, useEffect, useMemo, useRef, useState } from 'react';
import { t } from '../lib/text';
import { toInteger, useDialog, useQueryState } from '../lib/url';
import { useTopic } from '../topics/topic';
import { CopyMenu } from '../ui/Copy';
import { Empty, Failure } from '../ui/Failure';
import { ColumnChoice } from './columns';
import { idOf, type Row } from './record';
import { RecordDrawer } from './RecordDrawer';
import { RecordList } from './RecordList';
import { ReplayDialog } from './ReplayDialog';
import { commandsOf, exportUrl, FIELDS, filterOf, requestOf, type Selection } from './selection';
import { SelectionForm } from './SelectionForm';
import { CONNECTING, Tail } from './tail';
import { useSearch } from './useSearch';

export function RecordsTab() {
  const [query, change] = useQueryState<keyof Selection | 'record' | 'mark' | 'dialog' | 'changed'>();
  const pick = (source: Selection) => Object.fromEntries(FIELDS.map((name) => [name, source[name] || undefined]));
  const identity = JSON.stringify(pick(query));
  const selection: Selection = useMemo(() => JSON.parse(identity), [identity]);
  // The same search runs again if it is submitted again, and after the console has changed the topic.
  const [round, setRound] = useState(0);
  const submit = (chosen: Selection) =>
    JSON.stringify(pick(chosen)) === identity ? setRound(round + 1) : change({ ...pick(chosen), mark: undefined });
  return (
    <>
      <SelectionForm selection={selection} onSubmit={submit} />
      {selection.view === 'live' ? (
        <LiveResults key={identity + round} selection={selection} />
      ) : (
        <SearchResults key={identity + round + query.changed} selection={selection} />
      )}
      {query.record && !query.dialog && <RecordDrawer id={query.record} />}
    </>
  );
}

function SearchResults({ selection }: { selection: Selection }) {
  const topic = useTopic();
  const [, change] = useQueryState<'all'>();
  const { rows, scanned, errors, ranges, keyPartition, state, error, goOn, stop } = useSearch(topic.name, requestOf(selection, topic));
  const remaining = ranges?.reduce((sum, range) => sum + range.to_offset - range.from_offset, 0) ?? 0;
  const isFiltered = Boolean(selection.text || selection.key || selection.header || selection.filter || selection.from || selection.to);
  const reasons = {
    running: '',
    end: t('The search is complete.'),
    limit: t('Scroll to the end of the list to load more.'),
    time: t('Paused after 10 seconds.'),
    stopped: t('You stopped the search.'),
    failed: t('The search failed.'),
  };
  const isBrowsing = !isFiltered && ['running', 'limit', 'end'].includes(state);
  const browsing = ranges && (
    <Text size="sm" role="status" c="dimmed">
      {state === 'end'
        ? t('{n} {n|record|records}', { n: rows.length })
        : t('{n} of {total} records', { n: rows.length, total: scanned + remaining })}
    </Text>
  );
  const status = (
    <>
      {state === 'running' && <Loader size="xs" aria-hidden />}
      <Text size="sm" role="status" flex="0 1 auto">
        <b>{t('{n} found.', { n: rows.length })}</b>{' '}
        {ranges && t('Scanned {scanned} of {total} {total|record|records}.', { scanned, total: scanned + remaining })} {reasons[state]}
        {errors > 0 && (
          <span className="warning">
            {' '}
            {t('The expression could not be evaluated for {n} {n|record|records}, for example because a field is missing.', { n: errors })}
          </span>
        )}
      </Text>
      {state !== 'end' && (
        <Button size="compact-sm" variant="light" onClick={state === 'running' ? stop : goOn}>
          {state === 'running' ? t('Stop') : t('Continue')}
        </Button>
      )}
    </>
  );
  return (
    <Results
      rows={rows}
      selection={selection}
      status={isBrowsing ? browsing : status}
      keyPartition={keyPartition}
      onEnd={state === 'limit' ? goOn : undefined}
    >
      {isFiltered && state !== 'end' && ranges && (
        <Progress size="xs" value={Math.floor((100 * scanned) / (scanned + remaining || 1))} aria-label={t('Scanned')} />
      )}
      <Failure error={error} />
      {keyPartition !== undefined && topic.partitions.length > 1 && (
        <Alert py={6} role="note">
          {t(
            'Only partition {partition} was read, because the key belongs there. Records can be elsewhere if their producer chose the partition, or if partitions were added.',
            { partition: String(keyPartition) },
          )}{' '}
          <Anchor component="button" size="sm" underline="always" c="inherit" onClick={() => change({ all: '1' })}>
            {t('Search all partitions')}
          </Anchor>
        </Alert>
      )}
      {rows.length === 0 && state !== 'failed' && ranges && (
        <Empty
          title={state !== 'end' ? t('Nothing found so far.') : isFiltered ? t('No record matches.') : t('There are no records here.')}
        />
      )}
    </Results>
  );
}

function LiveResults({ selection }: { selection: Selection }) {
  const topic = useTopic();
  const [state, setState] = useState(CONNECTING);
  const tail = useRef<Tail>(undefined);
  useEffect(() => {
    const partition = toInteger(selection.partition);
    const fields = { ...filterOf(selection), partitions: partition === undefined ? undefined : [partition] };
    const started = (tail.current = new Tail(topic.name, fields, topic.partitions.length, setState));
    return () => started.close();
  }, [topic.name, selection]);

  const { rows, connection, isPaused, received, waiting, skipped, deleted, error } = state;
  const badges = {
    connecting: ['gray', t('Connecting')],
    reconnecting: ['yellow', t('Reconnecting')],
    ended: ['red', t('Ended')],
    live: isPaused ? ['gray', t('Paused')] : ['tide', t('Live')],
  };
  const goOn = (how: 'resume' | 'skip') => (document.querySelector('.records')?.scrollTo(0, 0), void tail.current?.[how]());
  const status = (
    <>
      <Badge role="status" variant="dot" tt="none" size="lg" color={badges[connection][0]}>
        {badges[connection][1]}
      </Badge>
      <Button
        size="compact-sm"
        variant="light"
        disabled={connection === 'ended'}
        leftSection={isPaused ? <Play /> : <Pause />}
        onClick={() => (isPaused ? goOn('resume') : tail.current?.pause())}
      >
        {isPaused ? t('Resume') : t('Pause')}
      </Button>
      {isPaused && waiting > 0 && (
        <Button size="compact-sm" variant="light" leftSection={<ChevronsUp />} onClick={() => goOn('skip')}>
          {t('Skip to now')}
        </Button>
      )}
      <Text size="sm" className="counts">
        <b>{t('{n} received.', { n: received })}</b>
        {isPaused && ` ${t('{n} waiting.', { n: waiting })}`}
        {skipped > 0 && ` ${t('{n} skipped.', { n: skipped })}`}
        {received > rows.length && ` ${t('The list keeps the newest {n}.', { n: rows.length })}`}
        {deleted > 0 && <span className="warning"> {t('{n} were deleted before they could be read.', { n: deleted })}</span>}
      </Text>
    </>
  );
  return (
    <Results rows={rows} selection={selection} status={status} onLook={() => tail.current?.pause()}>
      <Failure error={error} />
      {rows.length === 0 && !error && <Empty title={t('Waiting for new records.')} />}
    </Results>
  );
}

type Props = {
  rows: Row[];
  selection: Selection;
  status: ReactNode;
  keyPartition?: number;
  onLook?: () => void;
  onEnd?: () => void;
  children: ReactNode;
};

function Results({ rows, selection, status, keyPartition, onLook, onEnd, children }: Props) {
  const topic = useTopic();
  const dialog = useDialog<'replay' | 'replay-all'>();
  const [{ record }] = useQueryState<'record'>();
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const isLive = selection.view === 'live';
  const chosen = selected.size ? rows.filter((row) => selected.has(idOf(row))) : [];
  const oldestFirst = selection.view === 'oldest' ? chosen : chosen.toReversed();
  return (
    <>
      <Group gap="xs" justify="space-between">
        <Group gap="xs" flex="1 1 20rem">
          {status}
        </Group>
        <Group gap="xs">
          <CopyMenu commands={commandsOf({ ...selection, partition: selection.partition ?? keyPartition?.toString() }, topic.name)} />
          {!isLive && (
            <Menu>
              <Menu.Target>
                <Button variant="default" leftSection={<Download />}>
                  {t('Download')}
                </Button>
              </Menu.Target>
              <Menu.Dropdown>
                <Menu.Item component="a" download href={exportUrl(selection, topic.name, 'ndjson')}>
                  {t('All matching records as NDJSON')}
                </Menu.Item>
                <Menu.Item component="a" download href={exportUrl(selection, topic.name, 'csv')}>
                  {t('All matching records as CSV')}
                </Menu.Item>
              </Menu.Dropdown>
            </Menu>
          )}
          <Button
            variant="default"
            leftSection={<Repeat />}
            disabled={isLive ? chosen.length === 0 : rows.length === 0}
            onClick={() => dialog.open(chosen.length > 0 ? 'replay' : 'replay-all')}
          >
            {chosen.length > 0 ? t('Replay {n}', { n: chosen.length }) : t(isLive ? 'Replay' : 'Replay all')}
          </Button>
        </Group>
      </Group>
      {children}
      <ColumnChoice rows={rows} />
      {rows.length > 0 && <RecordList rows={rows} selected={selected} onSelect={setSelected} onLook={onLook} onEnd={onEnd} />}
      {/* The selection is not in the URL. Without it, a link must not replay more. */}
      {dialog.name === 'replay' && (record || chosen.length > 0) && (
        <ReplayDialog source={record ? { id: record } : { rows: oldestFirst }} />
      )}
      {dialog.name === 'replay-all' && !isLive && <ReplayDialog source={{ request: requestOf(selection, topic) }} />}
    </>
  );
}
