// Who may do what: tokens, users, ACLs, and the node's reason for a decision.

import { Alert, Badge, Button, Group, NativeSelect, Text, TextInput } from '@mantine/core';
import { useMutation, useQuery } from '@tanstack/react-query';
import {
  call,
  checkAcl,
  type AclQuestion,
  listAcls,
  listFailedLogins,
  listTokens,
  listUsage,
  listUsers,
  revokeToken,
  useCaller,
  useChange,
} from '../api';
import { bytes, count, time } from '../lib/format';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { type Column, DataTable } from '../ui/DataTable';
import { Dialog } from '../ui/Dialog';
import { Empty, Failure, Loaded } from '../ui/Failure';
import { Page, Section } from '../ui/Page';

const RESOURCE_TYPES = ['topic', 'group', 'transactional_id', 'cluster'];

/** Each table has the first page of its list. */
const query = { limit: 1_000 };
const OPERATIONS = ['read', 'write', 'create', 'delete', 'alter', 'describe', 'describe_configs', 'alter_configs'];

export function AccessPage() {
  const isOpen = useCaller()?.method === 'none';
  return (
    <Page title={t('Access')}>
      {isOpen ? (
        <Empty title={t('This node needs no credentials. Every caller may do everything.')} />
      ) : (
        <>
          <Tokens />
          <Users />
          <Acls />
          <FailedLogins />
          <Check />
          <Usage />
        </>
      )}
    </Page>
  );
}

const principalColumn = (): Column<{ principal: string }> => ({
  title: t('Principal'),
  cell: (row) => <span className="breaks">{row.principal}</span>,
});

type ListProps<Row> = {
  title: string;
  name: string;
  load: () => Promise<{ items: Row[]; next_page_token?: string }>;
  columns: Column<Row>[];
};

function List<Row>({ title, name, load, columns }: ListProps<Row>) {
  const list = useQuery({ queryKey: [name], queryFn: load });
  return (
    <Section title={title}>
      <Loaded query={list}>
        {({ items, next_page_token }) =>
          items.length === 0 ? (
            <Empty title={t('There are none.')} />
          ) : (
            <>
              <DataTable label={title} pageName={name} rows={items} rowKey={(row) => JSON.stringify(row)} columns={columns} />
              {next_page_token && <Text size="sm">{t('These are the first {n}. The command line lists all.', { n: items.length })}</Text>}
            </>
          )
        }
      </Loaded>
    </Section>
  );
}

function Tokens() {
  const dialog = useDialog<`revoke-${string}`>();
  const [kind, id] = dialog.name?.split('-') ?? [];
  const own = useCaller()?.token_id;
  return (
    <>
      <List
        title={t('Tokens')}
        name="tokens"
        load={() => call(listTokens({ query }))}
        columns={[
          { title: t('Id'), isMinor: true, cell: (row) => <span className="mono">{row.id}</span> },
          principalColumn(),
          {
            title: t('Name'),
            cell: (row) => (
              <Group gap={8}>
                {row.name ?? '–'}
                {row.id === own && (
                  <Badge variant="light" tt="none">
                    {t('This session')}
                  </Badge>
                )}
              </Group>
            ),
          },
          { title: t('Scope'), isMinor: true, cell: (row) => row.scope?.actions?.join(', ') ?? '–' },
          { title: t('Expires'), isMinor: true, cell: (row) => (row.expires_at ? time(row.expires_at).slice(0, 19) : '–') },
          {
            title: t('Action'),
            isNumber: true,
            cell: (row) => (
              <Button size="compact-sm" variant="default" onClick={() => dialog.open(`revoke-${row.id}`)}>
                {t('Revoke')}
              </Button>
            ),
          },
        ]}
      />
      {kind === 'revoke' && id && /^[\da-f]+$/.test(id) && <RevokeDialog id={id} />}
    </>
  );
}

function RevokeDialog({ id }: { id: string }) {
  const change = useChange(() => call(revokeToken({ path: { token_id: id } })), useDialog().close);
  return (
    <Dialog title={`${t('Revoke')} · ${id}`} action={t('Revoke')} change={change} size="md">
      <Text size="sm">{t('This also ends the tokens and sessions that were made with it. It cannot be undone.')}</Text>
    </Dialog>
  );
}

function FailedLogins() {
  return (
    <List
      title={t('Failed logins on this node')}
      name="failed-logins"
      load={() => call(listFailedLogins({ query }))}
      columns={[
        { title: t('Address'), cell: (row) => <span className="breaks">{row.address}</span> },
        { title: t('Users'), cell: (row) => <span className="breaks">{row.users.join(', ') || '–'}</span> },
        { title: t('Failures'), isNumber: true, cell: (row) => (row.throttled ? `${row.failures} · ${t('Throttled')}` : row.failures) },
      ]}
    />
  );
}

function Users() {
  return (
    <List
      title={t('Users')}
      name="users"
      load={() => call(listUsers({ query }))}
      columns={[
        principalColumn(),
        { title: t('Member of'), cell: (row) => row.groups.join(', ') || '–' },
        { title: t('Password'), cell: (row) => (row.has_password ? t('Set') : '–') },
      ]}
    />
  );
}

function Acls() {
  return (
    <List
      title={t('ACLs')}
      name="acls"
      load={() => call(listAcls({ query }))}
      columns={[
        principalColumn(),
        {
          title: t('Operation'),
          cell: (row) => <span className={row.permission === 'deny' ? 'bad' : undefined}>{`${row.permission} ${row.operation}`}</span>,
        },
        { title: t('Resource'), cell: (row) => `${row.resource_type} ${row.name}${row.pattern_type === 'prefixed' ? '…' : ''}` },
        { title: t('Address'), isMinor: true, cell: (row) => row.host },
      ]}
    />
  );
}

function Usage() {
  const amount = (pool: string, value: number) => (pool.endsWith('_bytes') ? bytes(value) : count(value));
  return (
    <List
      title={t('Shares')}
      name="usage"
      load={() => call(listUsage({ query }))}
      columns={[
        principalColumn(),
        { title: t('Pool'), cell: (row) => <span className="breaks">{row.pool}</span> },
        { title: t('Held'), isNumber: true, cell: (row) => amount(row.pool, row.used) },
        { title: t('Limit now'), isNumber: true, isMinor: true, cell: (row) => amount(row.pool, row.limit) },
      ]}
    />
  );
}

function Check() {
  const check = useMutation({
    mutationFn: (form: HTMLFormElement) => {
      const body = Object.fromEntries([...new FormData(form)].filter(([, value]) => value)) as unknown as AclQuestion;
      return call(checkAcl({ body }));
    },
  });
  return (
    <Section title={t('Check a right')}>
      <form onChange={check.reset} onSubmit={(event) => (event.preventDefault(), check.mutate(event.currentTarget))}>
        <Group gap="xs" align="end">
          <TextInput name="principal" label={t('Principal')} defaultValue={useCaller()?.principal} required withAsterisk={false} />
          <NativeSelect name="operation" label={t('Operation')} data={OPERATIONS} />
          <NativeSelect name="resource_type" label={t('Resource')} data={RESOURCE_TYPES} />
          <TextInput name="name" label={t('Name')} />
          <Button type="submit" loading={check.isPending}>
            {t('Check')}
          </Button>
        </Group>
      </form>
      <Failure error={check.error} />
      {check.data && (
        <Alert role="status" color={check.data.allowed ? 'green' : 'red'} title={check.data.allowed ? t('Allowed') : t('Refused')}>
          {check.data.detail}
        </Alert>
      )}
    </Section>
  );
}
