// Deletes the oldest records of a topic. The plan is shown first, and records that arrive afterwards stay.

import { Alert, NativeSelect, Text, TextInput } from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { call, getOffsets, ONCE, trimPartition, useChange } from '../api';
import { count } from '../lib/format';
import { t } from '../lib/text';
import { toInteger, useQueryState } from '../lib/url';
import { Amount, DataTable } from '../ui/DataTable';
import { Dialog, notify } from '../ui/Dialog';
import { Loaded } from '../ui/Failure';
import { TimeInput } from '../ui/TimeInput';
import { useTopic } from './topic';

export function TrimDialog() {
  const topic = useTopic();
  const [, navigate] = useQueryState<'dialog' | 'changed'>();
  const [form, setForm] = useState({ mode: 'time', partition: '', offset: '', time: (Date.now() - 86_400_000) as number | undefined });
  const set = (changes: Partial<typeof form>) => setForm({ ...form, ...changes });
  const [settled] = useDebouncedValue(form, 200);
  const isCompacted = topic.config['cleanup.policy']?.value.includes('delete') === false;
  const isValid = !isCompacted && { time: form.time, offset: toInteger(form.offset), all: 0 }[form.mode] !== undefined;
  const plan = useQuery({
    ...ONCE,
    queryKey: ['trim', topic.topic_id, settled],
    enabled: isValid && settled === form,
    queryFn: async ({ signal }) => {
      const rows = [];
      for (const { partition } of topic.partitions.filter((it) => !form.partition || String(it.partition) === form.partition)) {
        const query = { time: { timestamp: form.time }, offset: {}, all: { at: 'latest' as const } }[form.mode];
        const found = await call(getOffsets({ path: { topic: topic.name, partition }, query, signal }));
        const wanted = (form.mode === 'offset' ? toInteger(form.offset) : found.offset) ?? found.last_stable_offset;
        rows.push({
          partition,
          before: found.earliest_offset,
          after: Math.max(found.earliest_offset, Math.min(wanted, found.last_stable_offset)),
        });
      }
      return rows;
    },
  });
  const rows = plan.data?.filter((row) => row.after > row.before) ?? [];
  const total = rows.reduce((sum, row) => sum + row.after - row.before, 0);
  const trim = async () => {
    for (const { partition, after } of rows)
      await call(trimPartition({ path: { topic: topic.name, partition }, body: { before_offset: after } }));
  };
  const change = useChange(
    trim,
    () => (
      notify(t('{n} {n|record was|records were} deleted.', { n: total })),
      navigate({ dialog: undefined, changed: String(Date.now()) }, true)
    ),
  );
  const modes = { time: t('Records before a time'), offset: t('Records before an offset'), all: t('All records') };
  return (
    <Dialog
      title={t('Trim the topic')}
      action={t('Delete {n} {n|record|records}', { n: total })}
      change={change}
      confirm={topic.name}
      isReady={isValid && settled === form && total > 0}
    >
      <div className="fields">
        <NativeSelect
          className="long"
          label={t('Delete')}
          data-autofocus
          value={form.mode}
          data={Object.entries(modes).map(([value, label]) => ({ value, label }))}
          onChange={({ target }) => set({ mode: target.value })}
        />
        <NativeSelect
          label={t('Partition')}
          value={form.partition}
          data={[{ value: '', label: t('All') }, ...topic.partitions.map((it) => String(it.partition))]}
          onChange={({ target }) => set({ partition: target.value })}
        />
        {form.mode === 'time' && <TimeInput label={t('Time')} value={form.time} onChange={(time) => set({ time })} />}
        {form.mode === 'offset' && (
          <TextInput label={t('Offset')} inputMode="numeric" value={form.offset} onChange={({ target }) => set({ offset: target.value })} />
        )}
      </div>
      {isCompacted && <Alert color="yellow">{t('A topic can be trimmed only if its cleanup.policy includes delete.')}</Alert>}
      {isValid && (
        <Loaded query={plan}>
          {() =>
            total === 0 ? (
              <Text size="sm">{t('No record would be deleted.')}</Text>
            ) : (
              <DataTable
                label={t('Plan')}
                pageName="plan"
                rows={rows}
                rowKey={(row) => row.partition}
                columns={[
                  { title: t('Partition'), cell: (row) => row.partition },
                  { title: t('First offset now'), isNumber: true, isMinor: true, cell: (row) => row.before },
                  { title: t('First offset after'), isNumber: true, cell: (row) => <b>{row.after}</b> },
                  { title: t('Deleted'), isNumber: true, cell: (row) => <Amount value={row.after - row.before} format={count} /> },
                ]}
              />
            )
          }
        </Loaded>
      )}
    </Dialog>
  );
}
