// The command palette (Ctrl-K), which finds topics, groups and actions.

import { Modal, Text, TextInput, useMantineColorScheme } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useNavigate, useParams } from '@tanstack/react-router';
import { Search } from 'lucide-react';
import { type KeyboardEvent, useEffect, useState } from 'react';
import { call, listGroups, ONCE } from './api';
import { t } from './lib/text';
import { useTopicNames } from './topics/names';
import { useReturnedFocus } from './ui/Dialog';

type Action = [label: string, run: () => unknown];

export function Palette({ onClose }: { onClose: () => void }) {
  const [text, setText] = useState('');
  const [index, setIndex] = useState(0);
  const navigate = useNavigate();
  const { topic, group } = useParams({ strict: false });
  const { toggleColorScheme } = useMantineColorScheme();
  const [wanted, limit] = [text.trim().toLowerCase(), text ? 6 : 3];
  const topicNames = useTopicNames(text.trim(), limit);
  const allGroups = useQuery({ ...ONCE, queryKey: ['group-names'], queryFn: () => call(listGroups()) });

  const actions: Action[] = [];
  if (topic) {
    const open = (search: Record<string, string>) => () => navigate({ to: '/topics/$topic', params: { topic }, search });
    actions.push(
      [t('Follow this topic live'), open({ view: 'live' })],
      [t('Produce a record'), open({ dialog: 'produce' })],
      [t('Change configs'), () => navigate({ to: '/topics/$topic/configs', params: { topic } })],
      [t('Add partitions'), open({ dialog: 'partitions' })],
      [t('Clone the topic'), open({ dialog: 'clone' })],
      [t('Trim the topic'), open({ dialog: 'trim' })],
      [t('Delete the topic'), open({ dialog: 'delete' })],
    );
  }
  if (group) {
    const open = (dialog: string) => () => navigate({ to: '/groups/$group', params: { group }, search: { dialog } });
    actions.push([t('Reset offsets'), open('reset')], [t('Delete the group'), open('delete')]);
  }
  actions.push(
    [t('Create a topic'), () => navigate({ to: '/topics', search: { dialog: 'create' } })],
    [t('Show the overview'), () => navigate({ to: '/' })],
    [t('Show all topics'), () => navigate({ to: '/topics' })],
    [t('Show the groups that are behind'), () => navigate({ to: '/groups' })],
    [t('Show the queues'), () => navigate({ to: '/queues' })],
    [t('Show open transactions'), () => navigate({ to: '/transactions' })],
    [t('Show nodes and health'), () => navigate({ to: '/cluster' })],
    [t("Change the cluster's configs"), () => navigate({ to: '/cluster/configs' })],
    [t('Manage users and permissions'), () => navigate({ to: '/access' })],
    [t('Switch between light and dark'), toggleColorScheme],
  );
  const topics = topicNames.data?.map((topic): Action => [topic, () => navigate({ to: '/topics/$topic', params: { topic } })]);
  const groups = allGroups.data?.items.map(({ group_id: group }): Action => [
    group,
    () => navigate({ to: '/groups/$group', params: { group } }),
  ]);
  const rank = (label: string) => (label.toLowerCase() === wanted ? 0 : label.toLowerCase().startsWith(wanted) ? 1 : 2);
  const section = (kind: string, all: Action[] = []) =>
    all
      .filter(([label]) => label.toLowerCase().includes(wanted))
      .map(([label, run]) => ({ kind, label, run, rank: rank(label) }))
      .sort((a, b) => a.rank - b.rank);
  const entries = [...section(t('Topic'), topics), ...section(t('Group'), groups).slice(0, limit), ...section(t('Action'), actions)].sort(
    (a, b) => a.rank - b.rank,
  );
  const choose = (index: number) => entries[index] && (onClose(), entries[index].run());

  // Enter may come before the names for the last keystroke.
  const [isChosen, setChosen] = useState(false);
  const isLoading = topicNames.isPending || topicNames.isPlaceholderData || allGroups.isPending;
  useEffect(() => void (isChosen && !isLoading && (setChosen(false), choose(index))), [isChosen, isLoading]);
  useEffect(() => void document.getElementById(`entry-${index}`)?.scrollIntoView({ block: 'nearest' }), [index]);
  useReturnedFocus();
  const onKeyDown = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
    if (step === undefined || event.nativeEvent.isComposing) return;
    event.preventDefault();
    if (step === 0) setChosen(true);
    else setIndex((index + step + entries.length) % (entries.length || 1));
  };
  const label = t('Find a topic, group or action');

  return (
    <Modal opened onClose={onClose} withCloseButton={false} size="lg" padding="xs" attributes={{ content: { 'aria-label': label } }}>
      <TextInput
        size="md"
        data-autofocus
        leftSection={<Search />}
        placeholder={label}
        aria-label={label}
        autoComplete="off"
        value={text}
        role="combobox"
        aria-expanded
        aria-controls="entries"
        aria-activedescendant={entries[index] && `entry-${index}`}
        onChange={({ target }) => (setText(target.value), setIndex(0))}
        onKeyDown={onKeyDown}
      />
      <div id="entries" role="listbox" aria-label={label} className="palette">
        {entries.map(({ kind, label }, at) => (
          <div key={kind + label} id={`entry-${at}`} role="option" aria-selected={at === index} onClick={() => choose(at)}>
            <span>{label}</span> <span className="dimmed">{kind}</span>
          </div>
        ))}
      </div>
      {entries.length === 0 && !isLoading && (
        <Text size="sm" c="dimmed" ta="center" p="md">
          {t('Nothing has this name.')}
        </Text>
      )}
    </Modal>
  );
}
