// Resets the offsets of a group. The plan is shown first, and exactly that plan is committed.

import { Alert, Button, Group, NativeSelect, Text, TextInput } from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { notifications } from '@mantine/notifications';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { call, commitOffsets, type GroupDetail, ONCE, type PlannedOffset, useChange } from '../api';
import { count, parseDuration, time } from '../lib/format';
import { t } from '../lib/text';
import { toInteger, useDialog } from '../lib/url';
import { Amount, DataTable } from '../ui/DataTable';
import { Dialog, notify } from '../ui/Dialog';
import { Failure, Loaded } from '../ui/Failure';
import { TimeInput } from '../ui/TimeInput';
import { makePlan, type Target } from './plan';

export function ResetDialog({ group }: { group: GroupDetail }) {
  const { close } = useDialog();
  const path = { group: group.group_id };
  const [now] = useState(Date.now);
  const [form, setForm] = useState({
    mode: 'back',
    topic: '',
    span: '1h',
    other: '',
    number: '',
    time: (now - 3_600_000) as number | undefined,
  });
  const set = (changes: Partial<typeof form>) => setForm({ ...form, ...changes });

  const span = parseDuration(form.span);
  const modes: Record<string, [label: string, target: Target]> = {
    back: [t('Rewind each partition by a duration'), { back: span }],
    ago: [t('To a duration before now'), { timestamp: span === undefined ? undefined : now - span }],
    time: [t('To a date and time'), { timestamp: form.time }],
    earliest: [t('To the start'), { at: 'earliest' }],
    latest: [t('To the end'), { at: 'latest' }],
    shift: [t('By a number of records'), { shift_by: /^[-+]?\d{1,15}$/.test(form.number) ? Number(form.number) : undefined }],
    offset: [t('To an offset'), { offset: toInteger(form.number) }],
    copy: [t("To another group's offsets"), { other: form.other || undefined }],
  };
  const target = modes[form.mode]![1];
  const isValid = Object.values(target).every((value) => value !== undefined);
  const request = JSON.stringify({ ...target, topics: form.topic ? [form.topic] : undefined });
  const [settled] = useDebouncedValue(request, 200);
  const plan = useQuery({
    ...ONCE,
    // Members move the offsets until the last one has left.
    queryKey: ['reset', path.group, settled, group.members.length],
    queryFn: ({ signal }) => makePlan(path.group, JSON.parse(settled), signal),
    enabled: isValid && settled === request,
  });
  const offsets = plan.data ?? [];
  const change = useChange(
    () => call(commitOffsets({ path, body: { offsets } })).catch((error) => (plan.refetch(), Promise.reject(error))),
    () => {
      const id = notify(<Undo group={path.group} offsets={offsets} onDone={() => notifications.hide(id)} />, 30_000);
      close();
    },
  );
  const moved = (row: PlannedOffset) => row.next_offset - (row.expected_next_offset ?? row.next_offset);
  const total = (sign: number) => offsets.reduce((sum, row) => sum + Math.max(0, sign * moved(row)), 0);
  const topics = [...new Set(group.partitions.map((it) => it.topic))];

  return (
    <Dialog
      title={t('Reset offsets')}
      action={t('Commit these offsets')}
      change={change}
      size="xl"
      isReady={isValid && settled === request && offsets.length > 0 && group.members.length === 0}
    >
      {group.members.length > 0 && (
        <Alert color="yellow">
          {t('The group has {n} {n|member|members}. Stop the consumers to commit the plan.', { n: group.members.length })}
        </Alert>
      )}
      <div className="fields">
        <NativeSelect
          className="long"
          label={t('Move')}
          data-autofocus
          value={form.mode}
          onChange={({ target }) => set({ mode: target.value })}
          data={Object.entries(modes).map(([value, [label]]) => ({ value, label }))}
        />
        {['back', 'ago'].includes(form.mode) && (
          <TextInput
            label={t('Time span, such as 15m, 1h or 2d')}
            value={form.span}
            error={!isValid}
            onChange={({ target }) => set({ span: target.value })}
          />
        )}
        {form.mode === 'copy' && (
          <TextInput label={t('Group')} value={form.other} onChange={({ target }) => set({ other: target.value })} />
        )}
        {form.mode === 'time' && <TimeInput label={t('Time')} value={form.time} onChange={(time) => set({ time })} />}
        {['shift', 'offset'].includes(form.mode) && (
          <TextInput
            label={form.mode === 'shift' ? t('Records (negative to rewind)') : t('Offset')}
            value={form.number}
            error={!isValid && form.number !== ''}
            onChange={({ target }) => set({ number: target.value })}
          />
        )}
        {topics.length > 1 && (
          <NativeSelect
            label={t('Topic')}
            value={form.topic}
            data={[{ value: '', label: t('All') }, ...topics]}
            onChange={({ target }) => set({ topic: target.value })}
          />
        )}
      </div>
      {isValid && (
        <Loaded query={plan}>
          {() => (
            <>
              <Text size="sm" role="status">
                {target.timestamp !== undefined &&
                  `${t('The group will resume at {time}.', { time: time(target.timestamp).slice(0, 19) })} `}
                {t('It will reread {again} {again|record|records} and skip {skipped}.', { again: total(-1), skipped: total(1) })}
              </Text>
              <DataTable
                label={t('Plan')}
                pageName="plan"
                rows={offsets}
                rowKey={(row) => `${row.topic}/${row.partition}`}
                columns={[
                  { title: t('Topic'), isMinor: topics.length === 1, cell: (row) => <span className="name">{row.topic}</span> },
                  { title: t('Partition'), isNumber: true, cell: (row) => row.partition },
                  { title: t('Before'), isNumber: true, cell: (row) => row.expected_next_offset ?? '–' },
                  { title: t('After'), isNumber: true, cell: (row) => <b>{row.next_offset}</b> },
                  {
                    title: t('Change'),
                    isNumber: true,
                    cell: (row) => <Amount value={moved(row)} format={(by) => (by > 0 ? '+' : '') + count(by)} />,
                  },
                ]}
              />
            </>
          )}
        </Loaded>
      )}
    </Dialog>
  );
}

/** Commits the old offsets, unless the group has moved since. */
function Undo({ group, offsets, onDone }: { group: string; offsets: PlannedOffset[]; onDone: () => void }) {
  const old = offsets.flatMap(({ topic, partition, next_offset: after, expected_next_offset: before }) =>
    before === undefined ? [] : [{ topic, partition, next_offset: before, expected_next_offset: after }],
  );
  const undo = useChange(() => call(commitOffsets({ path: { group }, body: { offsets: old } })), onDone);
  return (
    <>
      <Group justify="space-between">
        {t('The offsets were reset.')}
        {old.length > 0 && (
          <Button size="xs" variant="default" loading={undo.isPending} onClick={() => undo.mutate()}>
            {t('Undo')}
          </Button>
        )}
      </Group>
      <Failure error={undo.error} />
    </>
  );
}
