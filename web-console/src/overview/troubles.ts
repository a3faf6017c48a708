// Finds the groups, transactions and queues that need attention. Each problem links to the page where it is fixed.

import type { GroupStatsItem, QueueDetail } from '../api';
import type { HealthProblem } from '../cluster/problems';
import { trend } from '../groups/trend';
import { duration } from '../lib/format';
import { t } from '../lib/text';
import { isDisabled } from '../queues/state';
import type { Transaction } from '../transactions/open';

/** The most problems of one kind, so that one kind does not push the others off the screen. */
const PROBLEMS_MAX = 2;
/** A transaction that has been open for this long is reported. A busy topic always has a younger one. */
const BLOCKING_MS = 30_000;
/** A queue that is younger than this may have no status only because its coordinator has not loaded it yet. */
const QUEUE_START_MS = 10_000;

function firstOf(problems: HealthProblem[]): HealthProblem[] {
  const n = problems.length - PROBLEMS_MAX;
  const withCount = (problem: HealthProblem) => ({ ...problem, title: `${problem.title} (${t('and {n} more', { n })})` });
  return problems.slice(0, PROBLEMS_MAX).map((problem, index) => (n > 0 && index === PROBLEMS_MAX - 1 ? withCount(problem) : problem));
}

export function groupProblems(groups: GroupStatsItem[]): HealthProblem[] {
  // A group with members comes first: one without may run only now and then.
  const byUrgency = groups.toSorted((a, b) => Number(b.member_count > 0) - Number(a.member_count > 0));
  const problems = byUrgency.flatMap(({ group_id: group, ...facts }): HealthProblem[] => {
    const { summary, reason, next } = trend(facts);
    const waiting = t('{n} {n|record is|records are} waiting.', { n: facts.lag_records });
    const link: HealthProblem['link'] = { label: t('Open the group'), to: { to: '/groups/$group', params: { group } } };
    return next ? [{ tone: 'warning', title: `${t('Group')} ${group} · ${summary}`, reason: `${reason} ${waiting}`, next, link }] : [];
  });
  return firstOf(problems);
}

export function transactionProblems(transactions: Transaction[]): HealthProblem[] {
  const problems = transactions.flatMap(({ transaction_id: id, transactional_id, age_ms, partitions }): HealthProblem[] => {
    // A transaction blocks a partition only after it has written to it.
    const [topic, ...others] = new Set(partitions.filter((it) => it.first_offset !== undefined).map((it) => it.topic));
    if (age_ms < BLOCKING_MS || !topic) return [];

    const topics = others.length > 0 ? `${topic} ${t('and {n} more', { n: others.length })}` : topic;
    const problem: HealthProblem = {
      tone: 'warning',
      title: `${t('Transaction')} ${transactional_id ?? `${id.slice(0, 8)}…`} · ${t('Blocks {topics}', { topics })}`,
      reason: t('It has been open for {time}. Consumers of committed records cannot read past it.', { time: duration(age_ms / 1_000) }),
      next: t('Check its producer. If the producer is gone, abort the transaction.'),
      link: { label: t('Open the transaction'), to: { to: '/transactions', search: { q: id } } },
    };
    return [problem];
  });
  return firstOf(problems);
}

function stallProblem(queue: QueueDetail): HealthProblem {
  const [state, next] = isDisabled(queue)
    ? [t('Disabled'), t('Fix the endpoint, then resume the queue.')]
    : [t('Stalled'), t('Fix this problem. The queue drops no records in the meantime.')];
  return {
    tone: 'warning',
    title: `${t('Queue')} ${queue.name} · ${state}`,
    reason: queue.status?.stalls.map((stall) => stall.detail).join('; ') ?? '',
    next,
    link: { label: t('Open the queue'), to: { to: '/queues/$queue', params: { queue: queue.name } } },
  };
}

function noResponseProblem(queue: QueueDetail): HealthProblem {
  return {
    tone: 'warning',
    title: `${t('Queue')} ${queue.name} · ${t('No response')}`,
    reason: t("The queue's coordinator is not responding, so the queue may not be delivering records."),
    next: t('If this persists, check that all nodes are running and can reach each other.'),
    link: { label: t('Open the queue'), to: { to: '/queues/$queue', params: { queue: queue.name } } },
  };
}

const deadIn = (queue: QueueDetail) => queue.status?.dead ?? 0;

function deadLetterProblem(queue: QueueDetail): HealthProblem {
  return {
    tone: 'warning',
    title: `${t('Queue')} ${queue.name} · ${t('{n} {n|dead letter|dead letters}', { n: deadIn(queue) })}`,
    reason: t('The queue no longer tries to deliver these records.'),
    next: t('Fix the cause of their errors, then redrive or discard them.'),
    link: { label: t('Show the dead letters'), to: { to: '/queues/$queue', params: { queue: queue.name }, search: { state: 'dead' } } },
  };
}

export function queueProblems(queues: QueueDetail[], nowMs: number): HealthProblem[] {
  const unresponsive = queues.filter((queue) => !queue.status && nowMs - queue.created_at >= QUEUE_START_MS);
  const stalled = queues.filter((queue) => queue.status?.stalls.length);
  const withDeadLetters = queues.filter(deadIn).sort((a, b) => deadIn(b) - deadIn(a));
  return [
    ...firstOf(unresponsive.map(noResponseProblem)),
    ...firstOf(stalled.map(stallProblem)),
    ...firstOf(withDeadLetters.map(deadLetterProblem)),
  ];
}
