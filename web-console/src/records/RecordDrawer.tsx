// One record with its headers, and its value as a tree, as text or in hex.

import { Button, Drawer, Group, Stack, Tabs, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useNavigate } from '@tanstack/react-router';
import { Download, Pencil, Repeat, UnfoldVertical } from 'lucide-react';
import { type ReactNode, useMemo } from 'react';
import { ONCE, SERVER, useChange } from '../api';
import { bytes, time } from '../lib/format';
import { timeZone } from '../lib/preferences';
import { curl, tidegate } from '../lib/shell';
import { t } from '../lib/text';
import { useDialog, useQueryState } from '../lib/url';
import { useTopic } from '../topics/topic';
import { CopyMenu } from '../ui/Copy';
import { DataTable } from '../ui/DataTable';
import { useReturnedFocus } from '../ui/Dialog';
import { Empty, Failure, Loaded } from '../ui/Failure';
import { Stats } from '../ui/Page';
import { asNumber } from './decode';
import { describeGroupRecord } from './groupRecord';
import { fetchRow, idOf, parseId, type Row, search, valueBytes } from './record';
import { DecodedTree, HexView, JsonTree, TextView } from './ValueViews';

const RECORDS_BEFORE = 5;

export function useRow(id?: string) {
  const topic = useTopic();
  const queryFn = ({ signal }: { signal: AbortSignal }) => (id ? fetchRow(topic.name, parseId(id), signal) : null);
  return useQuery({ ...ONCE, queryKey: ['record', topic.topic_id, id], queryFn, structuralSharing: false });
}

export function RecordDrawer({ id }: { id: string }) {
  const [, change] = useQueryState<'record' | 'as'>();
  const { partition, offset } = parseId(id);
  const query = useRow(id);
  useReturnedFocus();
  return (
    <Drawer
      opened
      position="right"
      size="46rem"
      onClose={() => change({ record: undefined, as: undefined }, true)}
      closeButtonProps={{ 'aria-label': t('Close') }}
      overlayProps={{ backgroundOpacity: 0.2 }}
      title={t('Offset {offset} of partition {partition}', { partition: String(partition), offset: String(offset) })}
    >
      <Loaded query={query}>
        {(row) =>
          row ? (
            <Detail key={id} row={row} />
          ) : (
            <Empty title={t('There is no record at this offset. It may have been deleted.')}>
              <Text size="sm" c="dimmed">
                {t('Transaction markers and uncommitted records also occupy offsets, but are not shown.')}
              </Text>
            </Empty>
          )
        }
      </Loaded>
    </Drawer>
  );
}

function Detail({ row }: { row: Row }) {
  const { name: topic, internal } = useTopic();
  const [{ as }, change] = useQueryState<'as'>();
  const dialog = useDialog<'replay' | 'produce'>();
  const navigate = useNavigate();
  const { partition, offset } = row;
  const value = useMemo(() => valueBytes(row), [row]);
  const text = row.value ?? row.text;
  const isOfGroups = topic === '__consumer_offsets';
  const json = useMemo(() => (isOfGroups ? describeGroupRecord(row) : (row.value ?? asJson(row.text))), [row]);
  const isBinary = row.base64 !== undefined;
  const all: [name: string, label: string, content: ReactNode][] = [
    ['tree', t('Tree'), json && <JsonTree json={json} />],
    ['text', t('Text'), text !== undefined && <TextView text={text} />],
    ['hex', t('Hex'), <HexView value={value} />],
    ['msgpack', 'MessagePack', isBinary && <DecodedTree format="msgpack" value={value} />],
    ['cbor', 'CBOR', isBinary && <DecodedTree format="cbor" value={value} />],
  ];
  const views = all.filter(([, , content]) => content);
  const [view, , content] = views.find(([name]) => name === as) ?? views[0]!;
  const path = `/v1/topics/${topic}/partitions/${partition}/records`;
  const commands = {
    curl: curl(`${path}?offset=${offset}&max_records=1`),
    tidegate: tidegate('consume', `--partition=${partition}`, `--from=${offset}`, '--limit=1', '-o', 'ndjson', '--', topic),
  };
  // A compacted topic has gaps, so the node finds the records before this one.
  const around = useChange(
    () => search(topic, { order: 'newest', ranges: [{ partition, to_offset: offset }], max_records: RECORDS_BEFORE, max_record_bytes: 0 }),
    ({ records }) =>
      navigate({
        to: '/topics/$topic',
        params: { topic },
        search: { view: 'oldest', partition: String(partition), offset: String(records.at(-1)?.offset ?? offset), mark: idOf(row) },
      }),
  );
  return (
    <Stack>
      <Group gap="xs">
        <Button size="xs" variant="default" leftSection={<UnfoldVertical />} loading={around.isPending} onClick={() => around.mutate()}>
          {t('Surrounding records')}
        </Button>
        <Button size="xs" variant="default" leftSection={<Repeat />} onClick={() => dialog.open('replay')}>
          {t('Replay')}
        </Button>
        {!internal && (
          <Button size="xs" variant="default" leftSection={<Pencil />} onClick={() => dialog.open('produce')}>
            {t('Edit a copy')}
          </Button>
        )}
        <CopyMenu size="xs" commands={commands} value={text ?? row.base64} />
        {!row.tombstone && (
          <Button
            size="xs"
            variant="default"
            leftSection={<Download />}
            component="a"
            href={`${SERVER}${path}/${offset}`}
            download={`${topic}-${partition}-${offset}`}
          >
            {t('Download')}
          </Button>
        )}
      </Group>
      <Failure error={around.error} />
      <Stats
        items={[
          [
            t('Key'),
            <span className="mono">
              <Field text={row.key} base64={row.key_base64} />
            </span>,
          ],
          [`${t('Time')} (${timeZone()})`, time(row.timestamp)],
          [
            t('Value'),
            row.tombstone ? t('Tombstone') : `${row.value ? 'JSON' : text === undefined ? t('Bytes') : t('Text')}, ${bytes(value.length)}`,
          ],
        ]}
      />
      {row.headers && (
        <DataTable
          label={t('Headers')}
          pageName="headers"
          rows={[...row.headers.entries()]}
          rowKey={([index]) => index}
          columns={[
            { title: t('Header'), cell: ([, header]) => <span className="mono breaks">{header.name}</span> },
            {
              title: t('Value'),
              cell: ([, header]) => (
                <span className="mono breaks">
                  <Field text={header.value} base64={header.base64} />
                </span>
              ),
            },
          ]}
        />
      )}
      {row.tombstone ? (
        <Text size="sm" c="dimmed">
          {t('A tombstone has no value. In a compacted topic, it deletes its key.')}
        </Text>
      ) : (
        <Tabs value={view} onChange={(as) => change({ as: as ?? undefined }, true)} keepMounted={false}>
          <Tabs.List mb="xs">
            {views.map(([name, label]) => (
              <Tabs.Tab key={name} value={name}>
                {label}
              </Tabs.Tab>
            ))}
          </Tabs.List>
          <Tabs.Panel key={view} value={view}>
            {content}
          </Tabs.Panel>
        </Tabs>
      )}
    </Stack>
  );
}

/** A key or the value of a header. */
function Field({ text, base64 }: Pick<Row, 'text' | 'base64'>) {
  if (text === undefined && base64 === undefined) return <span className="dimmed">–</span>;
  // Small integers are valid UTF-8.
  const isBinary = base64 !== undefined || text?.includes('\0');
  return (
    <>
      {base64 !== undefined && <i className="dimmed">base64 </i>}
      {(text ?? base64)?.slice(0, 2_000)} {isBinary && <span className="dimmed">{asNumber(valueBytes({ text, base64 }))}</span>}
    </>
  );
}

/** Kafka's producers do not mark their values, so JSON also arrives as text. */
function asJson(text?: string): string | undefined {
  try {
    return text && /^\s*[[{]/.test(text) && JSON.parse(text) ? text : undefined;
  } catch {
    return undefined;
  }
}
