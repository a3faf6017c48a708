// One key: its records, which update live, and its deletion.

import { Badge, Button, Group, Text, Title } from '@mantine/core';
import { Link } from '@tanstack/react-router';
import { Pause, Play, Repeat, Trash2 } from 'lucide-react';
import { useState } from 'react';
import { call, deleteKey, deleteTopicStream, useChange } from '../api';
import { t } from '../lib/text';
import { useDialog, useQueryState } from '../lib/url';
import { ColumnChoice } from '../records/columns';
import { idOf } from '../records/record';
import { RecordDrawer } from '../records/RecordDrawer';
import { RecordList } from '../records/RecordList';
import { ReplayDialog } from '../records/ReplayDialog';
import { keepsHistory, keyIndexOf, useTopic } from '../topics/topic';
import { Dialog, notify } from '../ui/Dialog';
import { Empty } from '../ui/Failure';
import { ROWS_MAX, useHistory } from './history';
import { encodeKey, Indexed, type KeyName, KeyText } from './key';

export function KeyPage({ name }: { name: KeyName }) {
  const topic = useTopic();
  const dialog = useDialog<'delete-key' | 'replay'>();
  const [{ record }] = useQueryState<'record'>();
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const { query, isPaused, pause, resume, loadOlder } = useHistory(topic, encodeKey(name));
  const chosen = query.data?.rows.filter((row) => selected.has(idOf(row))) ?? [];
  const [color, status] = query.error ? ['yellow', t('Reconnecting')] : isPaused ? ['gray', t('Paused')] : ['tide', t('Live')];
  return (
    <>
      <Group gap={8} align="baseline" wrap="nowrap">
        <Link to="/topics/$topic/keys" params={{ topic: topic.name }} className="whole">
          {t('All keys')}
        </Link>
        <Text c="dimmed" aria-hidden>
          /
        </Text>
        <Title order={2} size="h5">
          <KeyText name={name} />
        </Title>
      </Group>
      <Indexed query={query}>
        {({ rows, key_end }) => (
          <>
            <Group gap="xs" justify="space-between">
              <Group gap="xs" flex="1 1 20rem">
                <Badge role="status" variant="dot" tt="none" size="lg" color={color}>
                  {status}
                </Badge>
                <Button size="compact-sm" variant="light" leftSection={isPaused ? <Play /> : <Pause />} onClick={isPaused ? resume : pause}>
                  {isPaused ? t('Resume') : t('Pause')}
                </Button>
                <Text size="sm" className="counts">
                  {loadOlder || rows.length === ROWS_MAX
                    ? t('The newest {n} records', { n: rows.length })
                    : t('{n} {n|record|records}', { n: rows.length })}
                  {rows[0]?.tombstone && ` · ${t('The key was deleted.')}`}
                </Text>
              </Group>
              <Group gap="xs">
                <Button variant="default" leftSection={<Repeat />} disabled={chosen.length === 0} onClick={() => dialog.open('replay')}>
                  {chosen.length > 0 ? t('Replay {n}', { n: chosen.length }) : t('Replay')}
                </Button>
                <Button variant="default" leftSection={<Trash2 />} disabled={key_end === 0} onClick={() => dialog.open('delete-key')}>
                  {t('Delete the key')}
                </Button>
              </Group>
            </Group>
            <ColumnChoice rows={rows} />
            {rows.length === 0 ? (
              <Empty title={t('Waiting for new records.')} />
            ) : (
              <RecordList rows={rows} selected={selected} onSelect={setSelected} onLook={pause} onEnd={loadOlder} />
            )}
          </>
        )}
      </Indexed>
      {record && !dialog.name && <RecordDrawer id={record} />}
      {dialog.name === 'replay' && (record || chosen.length > 0) && (
        <ReplayDialog source={record ? { id: record } : { rows: chosen.toReversed() }} />
      )}
      {dialog.name === 'delete-key' && <DeleteKeyDialog name={name} onDeleted={resume} />}
    </>
  );
}

function DeleteKeyDialog({ name, onDeleted }: { name: KeyName; onDeleted: () => void }) {
  const topic = useTopic();
  const { close } = useDialog();
  const change = useChange(
    async () => {
      if (keyIndexOf(topic) === 'streams') await call(deleteTopicStream({ path: { topic: topic.name, name: name.key ?? '' } }));
      else await call(deleteKey({ path: { topic: topic.name, key: encodeKey(name) }, query: { key_encoding: 'base64url' } }));
    },
    () => (notify(t('The key was deleted.')), close(), onDeleted()),
  );
  const isEasyToType = /^[!-~]{1,40}$/.test(name.key ?? '');
  return (
    <Dialog title={t('Delete the key')} action={t('Delete')} change={change} confirm={isEasyToType ? name.key : 'delete'}>
      <KeyText name={name} />
      <Text size="sm">
        {keepsHistory(topic)
          ? t('This deletes all records of the key. It cannot be undone.')
          : t('This writes a tombstone. The earlier records of the key remain until retention or compaction removes them.')}
      </Text>
    </Dialog>
  );
}
