// Lists, creates and revokes API keys and tokens.

import { Badge, Button, Group, Text, TextInput } from '@mantine/core';
import { Plus } from 'lucide-react';
import { useState } from 'react';
import { call, createToken, listTokens, revokeToken, useCaller, useChange } from '../api';
import { time } from '../lib/format';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { Dialog } from '../ui/Dialog';
import { actionColumn, List, principalColumn, query } from './List';
import { SecretDialog } from './SecretDialog';

export function TokensTab() {
  const dialog = useDialog<'create' | `revoke-${string}`>();
  const [kind, id] = dialog.name?.split('-') ?? [];
  const own = useCaller()?.token_id;
  const kinds: Record<string, string> = { key: t('API key'), token: t('Token'), ticket: t('Ticket') };
  const create = (
    <Button leftSection={<Plus />} onClick={() => dialog.open('create')}>
      {t('Create a token')}
    </Button>
  );
  return (
    <>
      <List
        title={t('Keys and tokens')}
        actions={create}
        name="tokens"
        load={() => call(listTokens({ query }))}
        columns={[
          { title: t('Id'), isMinor: true, cell: (row) => <span className="mono">{row.id}</span> },
          principalColumn(),
          { title: t('Kind'), isMinor: true, cell: (row) => kinds[row.kind] ?? row.kind },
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
          actionColumn(t('Revoke'), (row: { id: string }) => dialog.open(`revoke-${row.id}`)),
        ]}
      />
      {kind === 'create' && <TokenDialog />}
      {kind === 'revoke' && id && /^[\da-f]+$/.test(id) && <RevokeDialog id={id} />}
    </>
  );
}

function TokenDialog() {
  const [topic, setTopic] = useState('');
  const scope = topic.trim() ? { actions: ['read'], topics: [{ name: topic.trim() }] } : undefined;
  return (
    <SecretDialog
      title={t('Create a token')}
      lifetimes={[600, 3_600, 8 * 3_600]}
      create={(body) => call(createToken({ body: { ...body, scope } }))}
    >
      <Text size="sm">
        {t('A token has your permissions and expires with your session. For an application, create an API key for its user instead.')}
      </Text>
      <TextInput label={t('Only read this topic')} value={topic} onChange={({ target }) => setTopic(target.value)} />
    </SecretDialog>
  );
}

function RevokeDialog({ id }: { id: string }) {
  const change = useChange(() => call(revokeToken({ path: { token_id: id } })), useDialog().close);
  return (
    <Dialog title={`${t('Revoke')} · ${id}`} action={t('Revoke')} change={change} size="md">
      <Text size="sm">{t('This also revokes the tokens and sessions that were created with it. It cannot be undone.')}</Text>
    </Dialog>
  );
}
