// The Cluster page: health faults, nodes and partition reassignments.

import { Badge, Button, Group, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import { type ClusterDetail, clusterQuery, type ClusterStats, clusterStatsQuery, type NodeDetail, type NodeStats } from '../api';
import { bytes, count, perSecond } from '../lib/format';
import { curl, tidegate } from '../lib/shell';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { CopyMenu } from '../ui/Copy';
import { Amount, DataTable } from '../ui/DataTable';
import { Loaded } from '../ui/Failure';
import { Stats, Page, Section } from '../ui/Page';
import { Faults } from './Faults';
import { Healthy, Problems } from './Health';
import { ElectDialog, SpreadButtons } from './leaders';
import { SpreadDialog } from './moveDialogs';
import { Moves, useMoves } from './Moves';
import { Disk, DrainDialog, isDrained, NodeState, ReplaceDialog, useBrokers } from './nodes';
import { clusterWarnings, nodeProblems } from './problems';

export function ClusterPage() {
  const cluster = useQuery(clusterQuery);
  const stats = useQuery(clusterStatsQuery);
  return (
    <Page
      title={t('Cluster')}
      actions={
        <>
          <CopyMenu commands={{ curl: curl('/v1/cluster'), tidegate: tidegate('cluster', 'status') }} />
          <Button variant="default" component={Link} to="/cluster/configs">
            {t('Configs')}
          </Button>
        </>
      }
    >
      <Loaded query={cluster}>
        {(cluster) => <Loaded query={stats}>{(stats) => <Cluster cluster={cluster} stats={stats} />}</Loaded>}
      </Loaded>
    </Page>
  );
}

function Cluster({ cluster, stats }: { cluster: ClusterDetail; stats: ClusterStats }) {
  const { current } = stats.traffic;
  const dialog = useDialog<'spread' | 'elect' | `${'drain' | 'undrain' | 'replace'}-${number}`>();
  const [kind, id] = dialog.name?.split('-') ?? [];
  const isCluster = useBrokers().length > 1;
  const moves = useMoves(isCluster);
  const rows = cluster.nodes.map((node) => ({ ...node, stats: stats.nodes.find((it) => it.node_id === node.node_id) }));
  /** How far a node is from the mean of all nodes. */
  const skew = (value: (node: NodeStats) => number) => (row: (typeof rows)[number]) => {
    const mean = stats.nodes.reduce((sum, node) => sum + value(node), 0) / stats.nodes.length;
    const percent = row.stats && mean ? Math.round((value(row.stats) / mean - 1) * 100) : 0;
    return <Amount value={percent} format={(percent) => `${percent > 0 ? '+' : ''}${percent} %`} />;
  };
  const fault = (value: number) => <span className={value ? 'bad' : undefined}>{count(value)}</span>;
  const action = (row: NodeDetail) => {
    const button = (kind: 'drain' | 'undrain' | 'replace', label: string) => (
      <Button size="compact-sm" variant="default" onClick={() => dialog.open(`${kind}-${row.node_id}`)}>
        {label}
      </Button>
    );
    if (row.state === 'fenced') return button('replace', t('Replace'));
    if (isDrained(row)) return button('undrain', t('Undrain'));
    return isCluster && row.roles.includes('broker') && row.state === 'online' && button('drain', t('Drain'));
  };
  const problems = nodeProblems(cluster);
  const chosen = rows.find((row) => String(row.node_id) === id);
  return (
    <>
      {problems.length + cluster.health.fault_count === 0 && <Healthy />}
      <Problems problems={problems} />
      <Faults health={cluster.health} />
      <Problems problems={clusterWarnings(cluster)} />
      <Stats
        items={[
          [t('Nodes'), count(rows.length)],
          [t('Topics'), count(stats.topic_count)],
          [t('Partitions'), count(stats.partition_count)],
          [t('Offline'), fault(cluster.offline_partitions)],
          [t('Under-replicated'), fault(cluster.under_replicated_partitions)],
          [t('Written'), perSecond(bytes(current.bytes_in))],
          [t('Read'), perSecond(bytes(current.bytes_out))],
        ]}
      />
      <Section title={t('Nodes')} actions={isCluster && <SpreadButtons />}>
        <DataTable
          label={t('Nodes')}
          rows={rows}
          rowKey={(row) => row.node_id}
          columns={[
            {
              title: t('Node'),
              cell: (row) => (
                <Group gap={8}>
                  {row.node_id}
                  {row.node_id === cluster.controller && (
                    <Badge variant="light" tt="none">
                      {t('Controller')}
                    </Badge>
                  )}
                </Group>
              ),
            },
            ...(rows.length > 1 ? [{ title: t('State'), cell: (node: NodeDetail) => <NodeState node={node} /> }] : []),
            {
              title: t('Address'),
              isMinor: true,
              cell: (row) => (
                <>
                  <div className="mono">{row.client_address}</div>
                  {row.kafka_address && <div className="mono dimmed">Kafka {row.kafka_address}</div>}
                </>
              ),
            },
            { title: t('Rack'), isMinor: true, cell: (row) => row.rack ?? <span className="dimmed">–</span> },
            { title: t('Leaders'), isNumber: true, cell: (row) => <Amount value={row.stats?.leader_count} format={count} /> },
            { title: t('Leader skew'), isNumber: true, isMinor: true, cell: skew((node) => node.leader_count) },
            {
              title: t('Replicas'),
              isNumber: true,
              isMinor: true,
              cell: (row) => <Amount value={row.stats?.replica_count} format={count} />,
            },
            { title: t('Replica skew'), isNumber: true, isMinor: true, cell: skew((node) => node.replica_count) },
            {
              title: t('Size'),
              isNumber: true,
              isMinor: isCluster,
              cell: (row) => <Amount value={row.stats?.size_bytes} format={bytes} />,
            },
            { title: t('Disk'), isMinor: isCluster, cell: (row) => <Disk stats={row.stats} /> },
            ...(rows.length > 1 ? [{ title: t('Action'), isNumber: true, cell: action }] : []),
          ]}
        />
      </Section>
      <Moves moves={moves} />
      {isCluster && kind === 'spread' && <SpreadDialog />}
      {isCluster && kind === 'elect' && <ElectDialog />}
      {isCluster && (kind === 'drain' || kind === 'undrain') && <DrainDialog node={Number(id)} undo={kind === 'undrain'} />}
      {kind === 'replace' && chosen && <ReplaceDialog node={chosen} />}
      <Text size="xs" c="dimmed">
        {t('Cluster id {id} · metadata version {version}', { id: cluster.cluster_id ?? '–', version: String(cluster.metadata_version) })}
      </Text>
    </>
  );
}
