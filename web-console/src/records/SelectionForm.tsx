// The record search form. Submitting it updates the URL, which in turn starts the search.

import { Button, Group, NativeSelect, SegmentedControl, Stack, TextInput } from '@mantine/core';
import { useHotkeys } from '@mantine/hooks';
import { Search, SlidersHorizontal } from 'lucide-react';
import { useRef, useState } from 'react';
import { midnight } from '../lib/format';
import { t } from '../lib/text';
import { toInteger } from '../lib/url';
import { useTopic } from '../topics/topic';
import { TimeInput } from '../ui/TimeInput';
import { fromMillis, type Selection, toMillis } from './selection';

const HOUR = 3_600_000;

export function SelectionForm({ selection, onSubmit }: { selection: Selection; onSubmit: (selection: Selection) => void }) {
  const topic = useTopic();
  const [draft, setDraft] = useState(selection);
  const [shown, setShown] = useState(selection);
  if (shown !== selection) (setShown(selection), setDraft(selection));
  const [wantsMore, setWantsMore] = useState(false);
  const text = useRef<HTMLInputElement>(null);
  useHotkeys([['/', () => text.current?.focus()]]);

  const isLive = draft.view === 'live';
  const needsMore = Boolean(
    selection.header || selection.filter || selection.partition || (!isLive && (selection.offset || selection.from || selection.to)),
  );
  const field = (name: keyof Selection) => ({
    value: draft[name] ?? '',
    onChange: ({ target }: { target: { value: string } }) => setDraft({ ...draft, [name]: target.value }),
  });
  const periods: Record<string, [label: string, from?: () => number, to?: () => number]> = {
    any: [t('Any time')],
    quarter: [t('Last 15 minutes'), () => Date.now() - HOUR / 4],
    hour: [t('Last hour'), () => Date.now() - HOUR],
    today: [t('Today'), () => midnight(0)],
    yesterday: [t('Yesterday'), () => midnight(-1), () => midnight(0)],
    week: [t('Last 7 days'), () => Date.now() - 168 * HOUR],
    other: [t('From … until …')],
  };
  const isChosen = ([, from, to]: (typeof periods)[string]) =>
    fromMillis(from?.()) === (draft.from || undefined) && fromMillis(to?.()) === (draft.to || undefined);
  const choosePeriod = (name: string) => {
    const [, from, to] = periods[name]!;
    if (name === 'other') setWantsMore(true);
    else onSubmit({ ...draft, from: fromMillis(from?.()), to: fromMillis(to?.()) });
  };
  const isOffsetWrong = !isLive && Boolean(draft.offset) && toInteger(draft.offset) === undefined;

  return (
    <form role="search" onSubmit={(event) => (event.preventDefault(), isOffsetWrong || onSubmit(draft))}>
      <Stack gap="xs">
        <Group gap="xs" className="toolbar">
          <SegmentedControl
            aria-label={t('Order')}
            value={isLive || draft.view === 'oldest' ? draft.view : 'newest'}
            data={[
              { value: 'newest', label: t('Newest') },
              { value: 'oldest', label: t('Oldest') },
              { value: 'live', label: t('Live') },
            ]}
            onChange={(view) => onSubmit({ ...draft, view: view === 'newest' ? undefined : view })}
          />
          <TextInput
            ref={text}
            flex="3 1 9rem"
            aria-label={t('Contains text')}
            placeholder={t('Contains text')}
            maxLength={256}
            {...field('text')}
          />
          <TextInput flex="2 1 9rem" aria-label={t('Exact key')} placeholder={t('Exact key')} {...field('key')} />
          {!isLive && (
            <NativeSelect
              flex="1 1 8rem"
              aria-label={t('Period')}
              value={Object.keys(periods).find((name) => isChosen(periods[name]!)) ?? 'other'}
              data={Object.entries(periods).map(([value, [label]]) => ({ value, label }))}
              onChange={({ target }) => choosePeriod(target.value)}
            />
          )}
          {!needsMore && (
            <Button
              variant="default"
              leftSection={<SlidersHorizontal />}
              aria-expanded={wantsMore}
              onClick={() => setWantsMore(!wantsMore)}
            >
              {t('More')}
            </Button>
          )}
          {needsMore && (
            <Button variant="default" onClick={() => onSubmit({ view: draft.view })}>
              {t('Clear')}
            </Button>
          )}
          <Button type="submit" leftSection={<Search />}>
            {t('Search')}
          </Button>
        </Group>
        {(wantsMore || needsMore) && (
          <div className="fields">
            <NativeSelect
              label={t('Partition')}
              data={[{ value: '', label: t('All') }, ...topic.partitions.map((it) => String(it.partition))]}
              {...field('partition')}
            />
            {!isLive && <TextInput label={t('Start at offset')} inputMode="numeric" error={isOffsetWrong} {...field('offset')} />}
            {!isLive && (
              <TimeInput label={t('From')} value={toMillis(draft.from)} onChange={(ms) => setDraft({ ...draft, from: fromMillis(ms) })} />
            )}
            {!isLive && (
              <TimeInput label={t('Until')} value={toMillis(draft.to)} onChange={(ms) => setDraft({ ...draft, to: fromMillis(ms) })} />
            )}
            <TextInput className="long" label={t('Header')} placeholder="name:value" {...field('header')} />
            <TextInput
              className="expression"
              label={t('Expression in CEL, with value, key, headers, offset and timestamp')}
              classNames={{ input: 'mono' }}
              placeholder="value.total > 100 && key.startsWith('eu-')"
              spellCheck={false}
              {...field('filter')}
            />
          </div>
        )}
      </Stack>
    </form>
  );
}
