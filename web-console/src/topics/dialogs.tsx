// Creating, cloning and deleting topics, and adding partitions.

import { Alert, NativeSelect, Text, Textarea, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useNavigate } from '@tanstack/react-router';
import { useState } from 'react';
import { alterTopic, call, createTopic, deleteTopic, listGroupStats, type TopicDetail, useChange } from '../api';
import { bytes, parseDuration } from '../lib/format';
import { t } from '../lib/text';
import { toInteger, useDialog } from '../lib/url';
import { Dialog, notify } from '../ui/Dialog';
import { describeValue, normalise } from '../configs/known';
import { hasUnknownEnd, offsetCount, sizeBytes, useTopic } from './topic';

/** With `original`, the new topic gets its partitions and configs. */
export function CreateDialog({ original }: { original?: TopicDetail }) {
  const navigate = useNavigate();
  const [form, setForm] = useState(() => {
    const own = Object.entries(original?.config ?? {}).filter(([, it]) => it.source === 'topic');
    const valueOf = (wanted: string) => own.find(([name]) => name === wanted)?.[1].value ?? '';
    const others = own
      .filter(([name]) => !['cleanup.policy', 'key.index', 'key.idle.ms'].includes(name))
      .map(([name, { value }]) => `${name}=${value}`);
    return {
      name: original ? `${original.name}-copy` : '',
      partitions: String(original?.partitions.length ?? ''),
      policy: valueOf('cleanup.policy'),
      index: valueOf('key.index').replace('none', ''),
      retention: valueOf('key.idle.ms').replace(/^\d+$/, '$&ms'),
      others: others.join('\n'),
    };
  });
  const field = (name: keyof typeof form) => ({
    value: form[name],
    onChange: ({ target }: { target: { value: string } }) => setForm({ ...form, [name]: target.value }),
  });
  const lines = form.others
    .split('\n')
    .filter((line) => line.trim())
    .map((line) => line.split(/=(.*)/).map((part) => part.trim()));
  // A history topic has no cleanup policy and no retention. Its keys expire as a whole.
  const isHistory = form.index === 'history' || form.index === 'streams';
  const cleanup = isHistory
    ? [['key.idle.ms', form.retention || '-1']]
    : [
        ['cleanup.policy', form.policy],
        ['retention.ms', form.retention],
      ];
  const settings = [...lines, ['key.index', form.index], ...cleanup].filter(([, value]) => value);
  const config = Object.fromEntries(settings.map(([name = '', value = '']) => [name, normalise(name, value)]));
  const body = { name: form.name.trim(), partitions: toInteger(form.partitions), replication_factor: original?.replication_factor, config };
  const change = useChange(
    () => call(createTopic({ body })),
    ({ name }) => navigate({ to: '/topics/$topic', params: { topic: name }, replace: true }),
  );
  const errors = {
    name: !/^[\w.-]{0,249}$/.test(body.name) && t('A name has up to 249 letters, digits, dots, hyphens and underscores.'),
    partitions: form.partitions !== '' && !body.partitions && t('Enter a whole number.'),
    retention:
      !['', '-1'].includes(form.retention) &&
      parseDuration(form.retention) === undefined &&
      t('Add a unit: s, m (minutes), h or d. -1 means forever.'),
    others: lines.some(([, value]) => !value) && t('Each line is name=value.'),
  };
  const policies = {
    '': t('Default'),
    delete: t('Delete old records'),
    compact: t('Keep the latest record of each key'),
    'compact,delete': t('Both'),
  };
  return (
    <Dialog
      title={original ? t('Clone the topic') : t('Create a topic')}
      action={t('Create')}
      change={change}
      isReady={body.name !== '' && !Object.values(errors).some(Boolean)}
    >
      {original && (
        <Text size="sm">{t('The new topic gets the same partition count and configs, but no records. Use Replay to copy records.')}</Text>
      )}
      <TextInput label={t('Name')} data-autofocus autoComplete="off" error={errors.name} {...field('name')} />
      <div className="fields top-aligned">
        <TextInput
          label={t('Partitions')}
          inputMode="numeric"
          placeholder={t('Default')}
          error={errors.partitions}
          {...field('partitions')}
        />
        <TextInput
          label={isHistory ? t('Delete idle keys after') : t('Retention')}
          placeholder={t('Such as 12h or 30d')}
          error={errors.retention}
          rightSectionWidth={form.retention ? 84 : 0}
          rightSection={
            <Text size="sm" c="dimmed">
              {!errors.retention && describeValue('retention.ms', normalise('retention.ms', form.retention))}
            </Text>
          }
          {...field('retention')}
        />
      </div>
      <NativeSelect
        label={t('Key index')}
        description={form.index && t('Every record needs a key, and partitions cannot be added later.')}
        data={[
          { value: '', label: t('None') },
          { value: 'lookup', label: t('Lookup: read records by key') },
          { value: 'history', label: t('History: also keep all records of a key until it is deleted') },
          { value: 'streams', label: t('Streams: each key is a stream of the Durable Streams protocol') },
        ]}
        {...field('index')}
      />
      <NativeSelect
        label={t('Cleanup')}
        disabled={isHistory}
        data={Object.entries({ [form.policy]: form.policy, ...policies })
          .map(([value, label]) => ({ value, label }))
          .sort((a, b) => a.value.localeCompare(b.value))}
        {...field('policy')}
      />
      <Textarea
        label={t('Other configs')}
        placeholder="max.message.bytes=8 MiB"
        rows={3}
        classNames={{ input: 'mono' }}
        error={errors.others}
        {...field('others')}
      />
    </Dialog>
  );
}

export function PartitionsDialog() {
  const topic = useTopic();
  const { close } = useDialog();
  const now = topic.partitions.length;
  const [text, setText] = useState(String(now + 1));
  const partitions = toInteger(text) ?? 0;
  const change = useChange(
    () => call(alterTopic({ path: { topic: topic.name }, body: { partitions } })),
    () => {
      notify(t('The topic has {n} partitions.', { n: partitions }));
      close();
    },
  );
  return (
    <Dialog title={t('Add partitions')} action={t('Add partitions')} change={change} isReady={partitions > now} size="md">
      <TextInput
        label={t('New number of partitions')}
        description={t('The topic has {n} now. The number can only grow.', { n: now })}
        inputMode="numeric"
        data-autofocus
        value={text}
        error={partitions <= now}
        onChange={({ target }) => setText(target.value)}
      />
      <Alert color="yellow">
        {t('Most keys will map to a different partition, so their new records will not be ordered after their old ones.')}
      </Alert>
    </Dialog>
  );
}

export function DeleteDialog() {
  const topic = useTopic();
  const navigate = useNavigate();
  const query = { topic: topic.name, limit: 5 };
  const { data: groups } = useQuery({ queryKey: ['groups', query], queryFn: () => call(listGroupStats({ query })) });
  const change = useChange(
    () => call(deleteTopic({ path: { topic: topic.name } })),
    () => {
      notify(t('{name} was deleted.', { name: topic.name }));
      return navigate({ to: '/topics', replace: true });
    },
  );
  return (
    <Dialog title={t('Delete the topic')} action={t('Delete')} change={change} confirm={topic.name}>
      <Text size="sm">
        {hasUnknownEnd(topic)
          ? t('This deletes an unknown number of records. It cannot be undone.')
          : t('This deletes {n} {n|record|records} ({size}). It cannot be undone.', {
              n: offsetCount(topic),
              size: bytes(sizeBytes(topic)),
            })}
      </Text>
      {groups && groups.total > 0 && (
        <Alert color="yellow">
          {t('{n} {n|group reads|groups read} this topic: {names}', {
            n: groups.total,
            names: groups.items.map((it) => it.group_id).join(', '),
          })}
          {groups.total > groups.items.length && ', …'}
        </Alert>
      )}
    </Dialog>
  );
}

/** Deletes the topics one after the other. `onDeleted` gets each name. */
export function DeleteManyDialog({ names, onDeleted }: { names: string[]; onDeleted: (name: string) => void }) {
  const { close } = useDialog();
  const [total] = useState(names.length);
  const change = useChange(
    async () => {
      for (const topic of names) {
        await call(deleteTopic({ path: { topic } }));
        onDeleted(topic);
      }
    },
    () => (notify(t('{n} {n|topic was|topics were} deleted.', { n: total })), close()),
  );
  if (total === 0) return null;
  return (
    <Dialog title={t('Delete {n} {n|topic|topics}', { n: total })} action={t('Delete')} change={change} confirm={`delete ${total}`}>
      <Text size="sm">{t('These topics will be deleted with all their records. It cannot be undone.')}</Text>
      <pre className="panel code mono">{names.join('\n')}</pre>
    </Dialog>
  );
}
