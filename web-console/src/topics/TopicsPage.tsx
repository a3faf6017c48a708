// The list of topics, with size, throughput and lag. Filtering, sorting and paging are done by the node.

import { Button, Checkbox, Group, Text } from '@mantine/core';
import { keepPreviousData, useQuery } from '@tanstack/react-query';
import { Plus, Trash } from 'lucide-react';
import { useState } from 'react';
import { call, listTopicStats, useSeesAll } from '../api';
import { bytes, count, perSecond } from '../lib/format';
import { curl, tidegate } from '../lib/shell';
import { t } from '../lib/text';
import { useDialog, useQueryState } from '../lib/url';
import { CopyMenu } from '../ui/Copy';
import { Amount, DataTable, NameFilter, useListQuery } from '../ui/DataTable';
import { Empty, Loaded } from '../ui/Failure';
import { Page, TopicLink } from '../ui/Page';
import { CreateDialog, DeleteManyDialog } from './dialogs';
import { TopicState } from './TopicState';

export function TopicsPage() {
  const [{ internal }, change] = useQueryState<'internal' | 'page'>();
  const dialog = useDialog<'create' | 'delete'>();
  const [selected, setSelected] = useState<string[]>([]);
  const select = (name: string, isChecked: boolean) =>
    setSelected((names) => (isChecked ? [...names, name] : names.filter((it) => it !== name)));
  const query = { ...useListQuery(['name', 'partitions', 'records', 'size', 'rate', 'lag']), internal: Boolean(internal) };
  const topics = useQuery({
    queryKey: ['topics', query],
    queryFn: () => call(listTopicStats({ query })),
    placeholderData: keepPreviousData,
  });
  const actions = (
    <>
      {selected.length > 0 && (
        <Button variant="default" leftSection={<Trash />} onClick={() => dialog.open('delete')}>
          {t('Delete {n} {n|topic|topics}', { n: selected.length })}
        </Button>
      )}
      <CopyMenu commands={{ curl: curl(`/v1/stats/topics?sort=${query.sort}`), tidegate: tidegate('topic', 'list') }} />
      <Button leftSection={<Plus />} onClick={() => dialog.open('create')}>
        {t('Create a topic')}
      </Button>
    </>
  );
  const seesAll = useSeesAll();
  const rate = (value: number) => perSecond(count(value));
  return (
    <Page title={t('Topics')} actions={actions}>
      <Group gap="xs" style={{ columnGap: 16 }}>
        <NameFilter label={t('Filter topics')} />
        <Checkbox
          label={t('Internal topics')}
          checked={query.internal}
          onChange={({ target }) => change({ internal: target.checked ? '1' : undefined, page: undefined })}
        />
        <Text size="sm" c="dimmed" ml="auto" role="status">
          {topics.data && t('{n} {n|topic|topics}', { n: topics.data.total })}
        </Text>
      </Group>
      <Loaded query={topics}>
        {({ items, total }) =>
          total === 0 && !seesAll && !query.contains ? (
            <Empty title={t('There are no topics that you are allowed to see.')} />
          ) : total === 0 ? (
            <Empty title={query.contains ? t('No topic has this name.') : t('There are no topics yet.')}>
              {!query.contains && (
                <Text size="sm" c="dimmed">
                  {t('Create one here, or in a shell:')}
                </Text>
              )}
              {!query.contains && <code className="mono">{curl('/v1/topics/hello', '-X', 'PUT', '-d', '{}')}</code>}
            </Empty>
          ) : (
            <DataTable
              label={t('Topics')}
              rows={items}
              rowKey={(row) => row.name}
              list={{ ...query, total }}
              columns={[
                {
                  title: t('Topic'),
                  sort: 'name',
                  cell: (row) => (
                    <>
                      <input
                        type="checkbox"
                        className="select wide"
                        aria-label={t('Select {name}', { name: row.name })}
                        disabled={row.internal}
                        checked={selected.includes(row.name)}
                        onChange={({ target }) => select(row.name, target.checked)}
                      />
                      <TopicLink topic={row.name} />
                    </>
                  ),
                },
                {
                  title: t('State'),
                  cell: (row) => <TopicState unwritable={row.unwritable_partitions} underReplicated={row.under_replicated_partitions} />,
                },
                { title: t('Partitions'), sort: 'partitions', isNumber: true, isMinor: true, cell: (row) => count(row.partition_count) },
                {
                  title: t('Records'),
                  sort: 'records',
                  isNumber: true,
                  isMinor: true,
                  cell: (row) => <Amount value={row.records} format={count} />,
                },
                {
                  title: t('Size'),
                  sort: 'size',
                  isNumber: true,
                  isMinor: true,
                  cell: (row) => <Amount value={row.size_bytes} format={bytes} />,
                },
                { title: t('Written'), sort: 'rate', isNumber: true, cell: (row) => <Amount value={row.rates.records_in} format={rate} /> },
                { title: t('Read'), isNumber: true, isMinor: true, cell: (row) => <Amount value={row.rates.records_out} format={rate} /> },
                { title: t('Groups'), isNumber: true, isMinor: true, cell: (row) => <Amount value={row.group_count} format={count} /> },
                {
                  title: t('Lag'),
                  sort: 'lag',
                  isNumber: true,
                  cell: (row) => <Amount value={row.group_count ? row.lag_records : undefined} format={count} />,
                },
              ]}
            />
          )
        }
      </Loaded>
      {dialog.name === 'create' && <CreateDialog />}
      {dialog.name === 'delete' && <DeleteManyDialog names={selected} onDeleted={(name) => select(name, false)} />}
    </Page>
  );
}
