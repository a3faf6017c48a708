// The start page: current problems with next steps, then nodes, throughput, backlogs and recent changes.

import { Badge, Button, Group, SimpleGrid, Stack, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import {
  call,
  type ClusterDetail,
  clusterQuery,
  type ClusterStats,
  clusterStatsQuery,
  isForbidden,
  isProblem,
  listTopicStats,
  useCaller,
} from '../api';
import { Healthy, Problems } from '../cluster/Health';
import { Disk, diskUse, NEARLY_FULL, NodeState } from '../cluster/nodes';
import { clusterProblems, largestTopics, type HealthProblem } from '../cluster/problems';
import { bytes } from '../lib/format';
import { curl } from '../lib/shell';
import { t } from '../lib/text';
import { queuesQuery } from '../queues/QueuesPage';
import { transactionsQuery } from '../transactions/open';
import { TrafficCharts } from '../ui/Chart';
import { Copyable } from '../ui/Copy';
import { Failure, Loaded } from '../ui/Failure';
import { Page, Section } from '../ui/Page';
import { Status } from '../ui/Status';
import { GroupBacklog, groupsQuery, QueueBacklog } from './backlogs';
import { Changes } from './Changes';
import { groupProblems, queueProblems, transactionProblems } from './troubles';

export function OverviewPage() {
  const cluster = useQuery(clusterQuery);
  const stats = useQuery(clusterStatsQuery);
  const topics = useQuery({ queryKey: ['any-topic'], queryFn: () => call(listTopicStats({ query: { limit: 1 } })) });
  const groups = useQuery(groupsQuery);
  const queues = useQuery(queuesQuery);
  const transactions = useQuery(transactionsQuery());

  // Each source counts by itself, so that one that fails or is forbidden does not hide the problems of the others.
  const problems = [
    ...(cluster.data ? [...clusterProblems(cluster.data), ...diskProblems(cluster.data, stats.data)] : []),
    ...groupProblems(groups.data ?? []),
    ...transactionProblems(transactions.data?.items ?? []),
    ...queueProblems(queues.data ?? [], queues.dataUpdatedAt),
  ];
  const isHealthy = problems.length === 0 && [cluster, groups, queues, transactions].every((query) => query.data);
  return (
    <Page title={t('Overview')}>
      {isHealthy ? <Healthy /> : <Problems problems={problems} />}
      {isProblem(transactions.error) && <Failure error={transactions.error} />}
      {isForbidden(cluster.error) ? (
        <Text size="sm" c="dimmed">
          {t('This page shows only the groups, queues and transactions that you are allowed to see.')}
        </Text>
      ) : (
        <>
          {cluster.data && topics.data?.total === 0 && <FirstRecord />}
          <Loaded query={cluster}>{(cluster) => <Nodes cluster={cluster} stats={stats.data} />}</Loaded>
          <Loaded query={stats}>{(stats) => <TrafficCharts history={stats.traffic} />}</Loaded>
        </>
      )}
      <SimpleGrid cols={{ base: 1, md: 2 }}>
        <GroupBacklog />
        <QueueBacklog />
      </SimpleGrid>
      {stats.data && <Changes changes={stats.data.changes} />}
    </Page>
  );
}

const isFull = ({ health }: ClusterDetail, id: number) => health.faults.some((fault) => fault.code === 'disk-full' && fault.node_id === id);

/** The disks that are nearly full, and have no fault yet. */
function diskProblems(cluster: ClusterDetail, stats?: ClusterStats): HealthProblem[] {
  const nodes = stats?.nodes.filter((node) => (diskUse(node) ?? 0) >= NEARLY_FULL && !isFull(cluster, node.node_id)) ?? [];
  return nodes.map((node) => ({
    tone: 'warning',
    title: t('The disk of node {id} is nearly full', { id: String(node.node_id) }),
    reason: t('Only {free} is free. A node with a full disk rejects writes.', { free: bytes(node.disk_free_bytes ?? 0) }),
    next: t('Lower the retention of a large topic, or expand the disk.'),
    link: largestTopics(),
  }));
}

function FirstRecord() {
  const header = useCaller()?.method === 'none' ? '' : ' -H "Authorization: Bearer $TIDEGATE_TOKEN"';
  const commands = [
    curl('/v1/topics/hello', '-X', 'PUT', '-d', '{}'),
    curl('/v1/topics/hello/records', '-d', '{"records":[{"value":"world"}]}'),
  ];
  const create = (
    <Button renderRoot={(props) => <Link {...props} to="/topics" search={{ dialog: 'create' }} />}>{t('Create a topic')}</Button>
  );
  return (
    <Section title={t('Write the first record')} actions={create}>
      <Text size="sm">{t('There are no topics yet. These commands create one and write to it:')}</Text>
      <Copyable text={commands.map((command) => command + header).join('\n')} label={t('Copy the commands')} />
    </Section>
  );
}

function Nodes({ cluster, stats }: { cluster: ClusterDetail; stats?: ClusterStats }) {
  return (
    <Section title={t('Nodes')}>
      <div className="cards">
        {cluster.nodes.map((node) => {
          const own = stats?.nodes.find((it) => it.node_id === node.node_id);
          const counts = t('Leads {leaders} of its {n} {n|partition|partitions}', { leaders: node.leaders, n: node.replicas });
          return (
            <Stack key={node.node_id} className="panel" p="sm" gap={4}>
              <Group gap={8}>
                <Link to="/cluster" className="name">
                  {t('Node {id}', { id: String(node.node_id) })}
                </Link>
                {isFull(cluster, node.node_id) ? <Status tone="bad">{t('Disk full')}</Status> : <NodeState node={node} />}
                {node.node_id === cluster.controller && cluster.nodes.length > 1 && (
                  <Badge variant="light" tt="none" ml="auto">
                    {t('Controller')}
                  </Badge>
                )}
              </Group>
              <Text size="xs" c="dimmed">
                {[counts, own?.size_bytes !== undefined && t('{size} of records', { size: bytes(own.size_bytes) }), node.rack]
                  .filter(Boolean)
                  .join(' · ')}
              </Text>
              {own?.disk_total_bytes !== undefined && <Disk stats={own} />}
            </Stack>
          );
        })}
      </div>
    </Section>
  );
}
