// Shows the partitions in which an open transaction is blocking consumers.

import { Alert, Anchor } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { Link } from '@tanstack/react-router';
import { Hourglass } from 'lucide-react';
import { t } from '../lib/text';
import { useTopic } from '../topics/topic';
import { type Transaction, transactionsQuery } from './open';

/** A busy topic always has a young transaction. */
const NOTICEABLE_MS = 1_000;
const SHOWN_PARTITIONS = 3;

/** The transaction is absent if the caller may not see it. */
export type Wait = { partition: number; offset: number; transaction?: Transaction };

export function useWaits(): Wait[] {
  const { name, partitions } = useTopic();
  const held = partitions.flatMap(({ partition, last_stable_offset: offset, latest_offset = 0 }) =>
    offset !== undefined && offset < latest_offset ? [{ partition, offset }] : [],
  );
  // A list asks all coordinators.
  const open = useQuery({ ...transactionsQuery(name), enabled: held.length > 0 }).data?.items ?? [];

  const holders = new Map<string, Transaction>();
  for (const transaction of open.filter((it) => it.age_ms >= NOTICEABLE_MS)) {
    for (const at of transaction.partitions) holders.set(`${at.topic} ${at.partition} ${at.first_offset}`, transaction);
  }
  return held.map((at) => ({ ...at, transaction: holders.get(`${name} ${at.partition} ${at.offset}`) }));
}

export function WaitsFor({ wait: { offset, transaction } }: { wait: Wait }) {
  const id = transaction?.transaction_id;
  const values = { offset: String(offset), name: transaction?.transactional_id ?? `${id?.slice(0, 8)}…` };
  if (!id) return t('Blocked at offset {offset} by a transaction', values);

  const link = (props: object) => <Link to="/transactions" search={{ q: id }} {...props} />;
  return (
    <Anchor inherit c="inherit" underline="always" title={id} renderRoot={link}>
      {t('Blocked at offset {offset} by transaction {name}', values)}
    </Anchor>
  );
}

export function WaitsAlert() {
  const waits = useWaits().filter((it) => it.transaction);
  if (waits.length === 0) return null;

  return (
    <Alert color="yellow" role="note" icon={<Hourglass />} title={t('Later records appear when the transaction ends')}>
      {waits.slice(0, SHOWN_PARTITIONS).map((wait) => (
        <div key={wait.partition}>
          {t('Partition')} {wait.partition}: <WaitsFor wait={wait} />
        </div>
      ))}
      {waits.length > SHOWN_PARTITIONS && t('and {n} more', { n: waits.length - SHOWN_PARTITIONS })}
    </Alert>
  );
}
