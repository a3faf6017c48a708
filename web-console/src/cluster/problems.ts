// Builds the list of cluster problems, each with a reason and a next step. Causes are listed before their effects.

import type { LinkProps } from '@tanstack/react-router';
import type { ClusterDetail, FaultDetail } from '../api';
import { type Message, t } from '../lib/text';
import type { Tone } from '../ui/Status';

export type HealthProblem = { tone: Tone; title: string; reason: string; next: string; link?: { label: string; to: LinkProps } };

/** A fault without a next step here has the advice of the node. */
const FAULTS: Record<string, [title: Message, next?: Message]> = {
  'node-lease-expired': ['A node is not serving requests', 'Check that a majority of the nodes are running and can reach each other.'],
  'metadata-differs': ['The metadata of two nodes differs'],
  'no-controller': ['A node cannot reach the controller', 'Check that a majority of the nodes are running and can reach each other.'],
  'node-unresponsive': ['A node is not responding'],
  'partition-offline': ['A partition is offline'],
  'no-leader': ['A partition is offline', 'Start the nodes that host its replicas.'],
  'partition-read-only': ['A partition is not accepting writes'],
  'not-enough-replicas': ['A partition is not accepting writes', 'Start the nodes that host its replicas.'],
  'replica-diverged': ['A replica has records that its leader lacks'],
  'replica-damaged': ['A replica is damaged'],
  'peer-unreachable': ['Two nodes cannot reach each other'],
  'disk-stalled': ['A partition is not accepting writes'],
  'disk-full': [
    'The disk of node {id} is full',
    'Expand the disk, remove other files from it, or lower the retention of a large topic. The node then recovers automatically.',
  ],
  'replica-stalled': ['A replica is behind and making no progress'],
  'limit-exhausted': ['Requests are delayed by a resource limit on node {id}'],
  'compaction-failed': ['A compaction has failed'],
};

export function describeFault({ code, advice, node_id }: FaultDetail) {
  const [title, next] = FAULTS[code] ?? [];
  return { title: title ? t(title, { id: String(node_id) }) : code, next: next ? t(next) : advice };
}

export const largestTopics = (): HealthProblem['link'] => ({
  label: t('Show the largest topics'),
  to: { to: '/topics', search: { sort: 'size' } },
});

/** A node without a majority has all of these. */
const WITHOUT_MAJORITY = ['node-lease-expired', 'no-controller', 'node-unresponsive'];

const hasFault = ({ health }: ClusterDetail, code: string) => health.faults.some((fault) => fault.code === code);

const lacking = ({ under_replicated_partitions: n }: ClusterDetail) =>
  n > 0 ? t('{n} {n|partition is|partitions are} under-replicated, so another failure can stop writes.', { n }) : '';

function placeAndDetail({ node_id: node, topic, partition, detail }: FaultDetail) {
  const place = [node !== undefined && t('Node {id}', { id: String(node) }), topic && `${topic}-${partition}`];
  return `${place.filter(Boolean).join(', ')}: ${detail}`;
}

const lacksMajority = (cluster: ClusterDetail) => hasFault(cluster, 'node-lease-expired') && hasFault(cluster, 'no-controller');

function majorityProblem({ health }: ClusterDetail): HealthProblem {
  const silent = health.faults.filter((fault) => fault.code === 'node-unresponsive').map((fault) => `${placeAndDetail(fault)}.`);
  return {
    tone: 'bad',
    title: t('This node cannot reach a majority'),
    reason: [t('It cannot serve requests until it reaches a majority of the voters.'), ...silent].join(' '),
    next: t(
      'Start the nodes that are down, and check the network. If their data is lost, follow "Recover from a lost majority" in the guide.',
    ),
  };
}

/** One problem for each kind of fault. */
function faultProblems(cluster: ClusterDetail): HealthProblem[] {
  const faults = cluster.health.faults.filter(({ code }) => !(lacksMajority(cluster) && WITHOUT_MAJORITY.includes(code)));
  const firsts = faults.filter((fault, index) => faults.findIndex((other) => other.code === fault.code) === index);
  return firsts.map((fault): HealthProblem => {
    const others = faults.filter((other) => other.code === fault.code).length - 1;
    const more = others ? ` (${t('and {n} more', { n: others })})` : '';
    const { title, next } = describeFault(fault);
    if (fault.code === 'disk-full') {
      const reason = `${t('The node is rejecting writes. Partitions with enough replicas on other nodes remain writable.')} ${lacking(cluster)}`;
      return { tone: 'bad', title: title + more, reason, next, link: largestTopics() };
    }
    return {
      tone: 'bad',
      title,
      reason: placeAndDetail(fault) + more,
      next,
      link: { label: t('Show all faults'), to: { to: '/cluster' } },
    };
  });
}

/** Faults are those of disks and logs. A cluster without faults can still lack a node or replicas. */
export function nodeProblems(cluster: ClusterDetail): HealthProblem[] {
  const { nodes, controller } = cluster;
  const problems = nodes
    .filter((node) => node.state === 'fenced')
    .map(({ node_id: id, client_address: address }): HealthProblem => ({
      tone: 'bad',
      title: t('Node {id} is down', { id: String(id) }),
      reason: `${t('It is not responding at {address}, or it is still starting.', { address })} ${lacking(cluster)}`,
      next: t("Check the node's log and restart it. It then catches up automatically. If its data is lost, replace it."),
      link: { label: t('Replace the node'), to: { to: '/cluster', search: { dialog: `replace-${id}` } } },
    }));

  if (controller === undefined && !hasFault(cluster, 'no-controller')) {
    const next = t('Check that a majority of the nodes are running and can reach each other.');
    problems.push({
      tone: 'bad',
      title: t('There is no controller'),
      reason: t('Topics cannot be changed, and no leaders are elected.'),
      next,
    });
  }
  if (lacksMajority(cluster)) problems.unshift(majorityProblem(cluster));
  if (lacking(cluster) && problems.length === 0 && !hasFault(cluster, 'disk-full')) {
    const next = t('After a restart, wait for the node to catch up. If the problem persists, check the disks and the network.');
    problems.push({ tone: 'warning', title: t('Replicas are behind'), reason: lacking(cluster), next });
  }
  return problems;
}

/** Risks that do not make the cluster unhealthy. */
export function clusterWarnings({ topics_below_default_replication: topics = [] }: ClusterDetail): HealthProblem[] {
  if (topics.length === 0) return [];
  const reason = `${t('A topic with one replica is lost with its node.')} (${topics.join(', ')})`;
  const next = t('Add replicas to their partitions.');
  return [{ tone: 'warning', title: t('Some topics have fewer replicas than the default'), reason, next }];
}

/** The worst first. The cluster is healthy if there are none. */
export const clusterProblems = (cluster: ClusterDetail) =>
  [...nodeProblems(cluster), ...faultProblems(cluster)].sort((a, b) => Number(b.tone === 'bad') - Number(a.tone === 'bad'));
