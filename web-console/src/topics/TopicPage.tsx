// The layout around a topic's tabs, with the topic's statistics and actions.

import { Alert, Button, Menu } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Link, Outlet, useParams } from '@tanstack/react-router';
import { ChevronDown, Send } from 'lucide-react';
import { type TopicDetail, topicQuery } from '../api';
import { Faults } from '../cluster/Faults';
import { bytes } from '../lib/format';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { ProduceDialog } from '../records/ProduceDialog';
import { WaitsAlert } from '../transactions/Waits';
import { Loaded } from '../ui/Failure';
import { Page } from '../ui/Page';
import { CreateDialog, DeleteDialog, PartitionsDialog } from './dialogs';
import { hasMarkers, keepsHistory, keyIndexOf, offsetCount, sizeBytes, TopicContext } from './topic';
import { TopicState } from './TopicState';
import { TrimDialog } from './TrimDialog';

const countText = (topic: TopicDetail) => (hasMarkers(topic) ? '{n} {n|offset|offsets}' : '{n} {n|record|records}');

export function TopicPage() {
  const params = useParams({ from: '/topics/$topic' });
  const query = useQuery(topicQuery(params.topic));
  const dialog = useDialog<'produce' | 'clone' | 'partitions' | 'trim' | 'delete'>();
  const actions = query.data?.internal === false && (
    <>
      <Menu>
        <Menu.Target>
          <Button variant="default" rightSection={<ChevronDown />}>
            {t('Manage')}
          </Button>
        </Menu.Target>
        <Menu.Dropdown>
          <Menu.Item onClick={() => dialog.open('clone')}>{t('Clone the topic')}</Menu.Item>
          <Menu.Item disabled={keyIndexOf(query.data) !== 'none'} onClick={() => dialog.open('partitions')}>
            {t('Add partitions')}
          </Menu.Item>
          <Menu.Divider />
          <Menu.Item c="var(--bad)" disabled={keepsHistory(query.data)} onClick={() => dialog.open('trim')}>
            {t('Trim the topic')}
          </Menu.Item>
          <Menu.Item c="var(--bad)" onClick={() => dialog.open('delete')}>
            {t('Delete the topic')}
          </Menu.Item>
        </Menu.Dropdown>
      </Menu>
      <Button leftSection={<Send />} disabled={keyIndexOf(query.data) === 'streams'} onClick={() => dialog.open('produce')}>
        {t('Produce a record')}
      </Button>
    </>
  );
  const mark = query.data && (
    <TopicState
      unwritable={query.data.partitions.filter((it) => it.state !== 'online').length}
      underReplicated={
        query.data.partitions.filter((it) => it.in_sync_replicas.length < Math.min(it.replicas.length, query.data.replication_factor))
          .length
      }
    />
  );
  const tab = { params, activeOptions: { exact: true, includeSearch: false } };
  return (
    <Page title={params.topic} parent={{ to: '/topics', label: t('Topics') }} mark={mark} actions={actions}>
      <Loaded query={query}>
        {(topic) => (
          <TopicContext value={topic} key={topic.topic_id}>
            {topic.restoring && <Alert color="yellow">{t('The topic cannot be read or written until its restore has finished.')}</Alert>}
            <Faults health={topic.health} limit={3} />
            <WaitsAlert />
            <nav aria-label={t('Topic')}>
              <Link to="/topics/$topic" {...tab}>
                {t('Records')}
              </Link>
              {keyIndexOf(topic) !== 'none' && (
                <Link to="/topics/$topic/keys" {...tab}>
                  {t('Keys')}
                </Link>
              )}
              <Link to="/topics/$topic/overview" {...tab}>
                {t('Overview')}
              </Link>
              <Link to="/topics/$topic/configs" {...tab}>
                {t('Configs')}
              </Link>
              <span className="wide dimmed summary">
                {t('{n} {n|partition|partitions}', { n: topic.partitions.length })} · {t(countText(topic), { n: offsetCount(topic) })} ·{' '}
                {bytes(sizeBytes(topic))}
              </span>
            </nav>
            <Outlet />
            {dialog.name === 'produce' && <ProduceDialog />}
            {dialog.name === 'clone' && <CreateDialog original={topic} />}
            {dialog.name === 'partitions' && <PartitionsDialog />}
            {dialog.name === 'trim' && <TrimDialog />}
            {dialog.name === 'delete' && <DeleteDialog />}
          </TopicContext>
        )}
      </Loaded>
    </Page>
  );
}
