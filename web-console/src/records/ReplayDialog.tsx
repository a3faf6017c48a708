// Replays records to another topic, or to the same one.

import { Autocomplete, Checkbox, Text } from '@mantine/core';
import { useEffect, useRef, useState } from 'react';
import { useChange } from '../api';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { useTopicNames } from '../topics/names';
import { offsetCount, useTopic } from '../topics/topic';
import { Dialog, notify } from '../ui/Dialog';
import { Replay, type Source } from './replay';

export function ReplayDialog({ source }: { source: Source }) {
  const topic = useTopic();
  const { close } = useDialog();
  const [options, setOptions] = useState({ target: '', keepsTimestamps: false, keepsPartitions: false });
  const { data: names = [] } = useTopicNames(options.target);
  const [replay] = useState(() => new Replay(topic.name, source));
  const [written, setWritten] = useState(0);
  const stop = useRef<AbortController>(undefined);
  useEffect(() => () => stop.current?.abort(), []);

  const change = useChange(async () => {
    const { signal } = (stop.current = new AbortController());
    await replay.run(options, signal, () => setWritten(replay.written));
    const values = { n: replay.written, target: options.target };
    const outcome = signal.aborted
      ? t('The replay stopped after {n} {n|record|records}.', values)
      : t('Replayed {n} {n|record|records} to {target}.', values);
    notify(replay.missing > 0 ? `${outcome} ${t('{n} were deleted before they could be read.', { n: replay.missing })}` : outcome, 10_000);
    if (!signal.aborted) close();
  });
  const isLocked = change.isPending || replay.pending !== undefined;
  const toggle = (name: 'keepsTimestamps' | 'keepsPartitions') => ({
    checked: options[name],
    disabled: isLocked,
    onChange: () => setOptions({ ...options, [name]: !options[name] }),
  });
  const count = 'rows' in source ? source.rows.length : 1;
  return (
    <Dialog
      title={'request' in source ? t('Replay all matching records') : t('Replay {n} {n|record|records}', { n: count })}
      action={change.isError ? t('Try again') : t('Replay')}
      change={change}
      isReady={options.target !== ''}
      size="md"
    >
      <Text size="sm">
        {t('Keys, values and headers are written again, the oldest record first.')}{' '}
        {'request' in source && (
          <b>{t('This includes all matches that are not listed yet. The topic has {n} {n|record|records}.', { n: offsetCount(topic) })}</b>
        )}
      </Text>
      <Autocomplete
        label={t('To the topic')}
        data-autofocus
        openOnFocus={false}
        autoComplete="off"
        readOnly={isLocked}
        value={options.target}
        data={names.includes(options.target) ? [] : names}
        onChange={(target) => setOptions({ ...options, target: target.trim() })}
      />
      <Checkbox label={t('Keep the timestamps')} {...toggle('keepsTimestamps')} />
      <Checkbox label={t('Keep the partition numbers')} {...toggle('keepsPartitions')} />
      {!change.isIdle && (
        <Text size="sm" role="status">
          {t('{n} written.', { n: written })} {change.isError && written > 0 && t('A retry continues after those records.')}
        </Text>
      )}
    </Dialog>
  );
}
