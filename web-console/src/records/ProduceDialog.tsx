// The dialog that produces one record. If a record is open, the form starts as a copy of it.

import { NativeSelect, SegmentedControl, Textarea, TextInput } from '@mantine/core';
import { useMemo, useState } from 'react';
import { randomKey, type RecordHeader, useChange } from '../api';
import { t } from '../lib/text';
import { toInteger, useQueryState } from '../lib/url';
import { useTopic } from '../topics/topic';
import { Dialog, notify } from '../ui/Dialog';
import { Failure } from '../ui/Failure';
import { HeaderInputs } from './HeaderInputs';
import { encode, type NewRow, produce, type Row } from './record';
import { useRow } from './RecordDrawer';

/** A text area blocks the page with more characters. */
const EDITED_CHARACTERS_MAX = 256 << 10;

export function ProduceDialog() {
  const [{ record }] = useQueryState<'record'>();
  const { data, error } = useRow(record);
  return error ? <Failure error={error} /> : data !== undefined && <Form original={data ?? {}} />;
}

function jsonError(text: string): string | undefined {
  try {
    JSON.parse(text);
  } catch (error) {
    return (error as Error).message;
  }
}

function Form({ original }: { original: Partial<Row> }) {
  const topic = useTopic();
  const [, navigate] = useQueryState<'dialog' | 'record' | 'changed'>();
  const [first] = useState(() => ({
    key: original.key ?? '',
    partition: '',
    type: (['text', 'base64', 'tombstone'] as const).find((type) => type in original) ?? 'value',
    content: original.value ?? original.text ?? original.base64 ?? '',
    headers: (original.headers ?? []) as RecordHeader[],
  }));
  const [form, setForm] = useState(first);
  const field = (name: 'key' | 'partition' | 'content') => ({
    value: form[name],
    onChange: ({ target }: { target: { value: string } }) => setForm({ ...form, [name]: target.value }),
  });
  const error = useMemo(() => form.type === 'value' && form.content !== '' && jsonError(form.content), [form.type, form.content]);
  // A key that is not edited keeps its bytes, also if these are not text.
  const row: NewRow = {
    ...(form.key === first.key ? { key: original.key, key_base64: original.key_base64 } : { key: form.key || undefined }),
    headers: form.headers,
    partition: toInteger(form.partition),
    [form.type]: form.type === 'tombstone' || form.content,
  };
  // If the response is lost, submitting the same form again creates no duplicate.
  const key = useMemo(randomKey, [form]);
  const change = useChange(
    () => produce(topic.name, [encode(row)], key),
    ({ results: [result] }) => {
      notify(
        t('Written at offset {offset} of partition {partition}.', { offset: String(result?.offset), partition: String(result?.partition) }),
      );
      navigate({ dialog: undefined, record: undefined, changed: String(Date.now()) }, true);
    },
  );
  const types = { value: 'JSON', text: t('Text'), base64: 'Base64', tombstone: t('Tombstone') };
  return (
    <Dialog
      title={t('Produce a record')}
      action={t('Produce')}
      change={change}
      isReady={!error && (form.type !== 'value' || form.content !== '')}
    >
      <div className="fields">
        <TextInput
          label={t('Key')}
          placeholder={original.key_base64 ? `base64 ${original.key_base64}` : t('None')}
          data-autofocus
          autoComplete="off"
          {...field('key')}
        />
        <NativeSelect
          label={t('Partition')}
          data={[{ value: '', label: t('By key') }, ...topic.partitions.map((it) => String(it.partition))]}
          {...field('partition')}
        />
      </div>
      <SegmentedControl
        aria-label={t('Value type')}
        value={form.type}
        data={Object.entries(types).map(([value, label]) => ({ value, label }))}
        onChange={(type) => setForm({ ...form, type: type as typeof form.type })}
      />
      {form.type !== 'tombstone' && (
        <Textarea
          label={t('Value')}
          rows={8}
          resize="vertical"
          spellCheck={false}
          classNames={{ input: 'mono' }}
          error={error}
          {...field('content')}
          placeholder={form.type === 'value' ? '{"hello": "world"}' : undefined}
          {...(first.content.length > EDITED_CHARACTERS_MAX && {
            disabled: true,
            value: t('The value is too large to edit. It will be written unchanged.'),
          })}
        />
      )}
      <HeaderInputs headers={form.headers} onChange={(headers) => setForm({ ...form, headers })} />
    </Dialog>
  );
}
