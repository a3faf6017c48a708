// The list of open transactions, oldest first.

import { Button, Code, Group, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { abortTransaction, call, useChange, useSeesAll } from '../api';
import { duration, time } from '../lib/format';
import { curl, tidegate } from '../lib/shell';
import { t } from '../lib/text';
import { useDialog, useQueryState } from '../lib/url';
import { CopyMenu } from '../ui/Copy';
import { type Column, DataTable, NameFilter } from '../ui/DataTable';
import { Dialog, notify } from '../ui/Dialog';
import { Empty, Loaded } from '../ui/Failure';
import { Page, TopicLink } from '../ui/Page';
import { type Transaction, transactionsQuery } from './open';

const idOf = (row: Transaction) => row.transaction_id;
const topicsOf = (row: Transaction) => [...new Set(row.partitions.map((it) => it.topic))];

function matches(row: Transaction, text: string): boolean {
  const words = [row.transaction_id, row.transactional_id, row.caller, ...row.groups, ...topicsOf(row)];
  return words.some((word) => word?.includes(text));
}

export function TransactionsPage() {
  const query = useQuery(transactionsQuery());
  const [{ q = '' }] = useQueryState<'q'>();
  const dialog = useDialog<`abort-${string}`>();
  const none = useSeesAll() ? t('No transaction is open.') : t('There are no transactions that you are allowed to see.');
  const commands = { curl: curl('/v1/transactions'), tidegate: tidegate('transaction', 'list') };

  const rows = query.data?.items.filter((row) => matches(row, q)) ?? [];
  const chosen = rows.find((row) => dialog.name === `abort-${row.transaction_id}`);
  const columns = columnsOf((id) => dialog.open(`abort-${id}`));
  const table = <DataTable label={t('Transactions')} rows={rows} rowKey={idOf} columns={columns} />;
  const empty = <Empty title={q ? t('No open transaction matches.') : none} />;
  return (
    <Page title={t('Transactions')} actions={<CopyMenu commands={commands} />}>
      <Group>
        <NameFilter label={t('Filter by id, name, caller or topic')} />
      </Group>
      <Loaded query={query}>{() => (rows.length > 0 ? table : empty)}</Loaded>
      {query.data?.next_page_token && t('Only the oldest {n} are listed.', { n: query.data.items.length })}
      {chosen && <AbortDialog transaction={chosen} />}
    </Page>
  );
}

function columnsOf(abort: (id: string) => void): Column<Transaction>[] {
  const states: Record<string, string> = { committing: t('Committing'), aborting: t('Aborting') };
  const name = (text = '–', className = 'name') => (
    <span className={className} title={text}>
      {text}
    </span>
  );
  const topics = ([first, ...others]: string[]) => (
    <span className="whole">
      {first ? <TopicLink topic={first} /> : '–'}{' '}
      {others.length > 0 && <span className="dimmed">{t('and {n} more', { n: others.length })}</span>}
    </span>
  );
  const button = (id: string) => (
    <Button size="compact-sm" variant="default" onClick={() => abort(id)}>
      {t('Abort')}
    </Button>
  );

  return [
    { title: t('Transaction'), cell: (row) => name(row.transaction_id, 'name mono') },
    { title: t('Name'), isMinor: true, cell: (row) => name(row.transactional_id) },
    { title: t('Caller'), isMinor: true, cell: (row) => name(row.caller) },
    { title: t('Topics'), isMinor: true, cell: (row) => topics(topicsOf(row)) },
    { title: t('Deadline'), isMinor: true, cell: (row) => (row.expires_at ? time(row.expires_at).slice(0, 19) : '–') },
    { title: t('Age'), isNumber: true, cell: (row) => duration(row.age_ms / 1_000) },
    { title: t('Action'), isNumber: true, cell: (row) => states[row.state] ?? button(row.transaction_id) },
  ];
}

function AbortDialog({ transaction: { transaction_id, partitions, groups } }: { transaction: Transaction }) {
  const { close } = useDialog();
  const names = groups.join(', ');
  const change = useChange(
    () => call(abortTransaction({ path: { transaction_id } })),
    () => (notify(t('The transaction was aborted.')), close()),
  );

  return (
    <Dialog title={t('Abort the transaction')} action={t('Abort the transaction')} change={change}>
      <Code>{transaction_id}</Code>
      <Text size="sm">{t('Consumers will not receive its records, and its commit will fail.')}</Text>
      {names && <Text size="sm">{t('Its offset commits for {names} will be discarded.', { names })}</Text>}
      {partitions.length > 0 && (
        <DataTable
          label={t('Partitions')}
          pageName="partitions"
          rows={partitions}
          rowKey={(row) => `${row.topic} ${row.partition}`}
          columns={[
            { title: t('Topic'), cell: (row) => <TopicLink topic={row.topic} /> },
            { title: t('Partition'), isNumber: true, cell: (row) => row.partition },
            { title: t('First offset'), isNumber: true, cell: (row) => row.first_offset ?? '–' },
          ]}
        />
      )}
    </Dialog>
  );
}
