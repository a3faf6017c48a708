// A topic's Overview tab: throughput, consumer groups and partitions.

import { useQuery } from '@tanstack/react-query';
import { call, getTopicStats } from '../api';
import { GroupTable } from '../groups/GroupsPage';
import { bytes, count, perSecond } from '../lib/format';
import { t } from '../lib/text';
import { TrafficCharts } from '../ui/Chart';
import { Loaded } from '../ui/Failure';
import { Stats, Section } from '../ui/Page';
import { describeValue } from '../configs/known';
import { Partitions } from './Partitions';
import { hasMarkers, offsetCount, sizeBytes, useTopic } from './topic';

export function OverviewTab() {
  const topic = useTopic();
  const path = { topic: topic.name };
  const history = useQuery({ queryKey: ['topic-stats', topic.topic_id], queryFn: () => call(getTopicStats({ path })) });
  const rate = (value?: number) => (value === undefined ? '–' : perSecond(count(value)));
  const isDeleting = topic.config['cleanup.policy']?.value.includes('delete');
  return (
    <>
      <Stats
        items={[
          [t(hasMarkers(topic) ? 'Offsets' : 'Records'), count(offsetCount(topic))],
          [t('Size'), bytes(sizeBytes(topic))],
          [t('Written'), rate(history.data?.current.records_in)],
          [t('Read'), rate(history.data?.current.records_out)],
          [t('Retention'), isDeleting ? describeValue('retention.ms', topic.config['retention.ms']?.value ?? '') : t('Compacted')],
          [t('Replicas'), count(topic.replication_factor)],
        ]}
      />
      <Loaded query={history}>{(history) => <TrafficCharts history={history} />}</Loaded>
      <Section title={t('Groups')}>
        <GroupTable topic={topic.name} />
      </Section>
      <Partitions />
    </>
  );
}
