// Manages users and their passwords, groups and keys. Also shows failed logins and per-user resource usage.

import { ActionIcon, Button, Menu, Text, TextInput } from '@mantine/core';
import { useSetState } from '@mantine/hooks';
import { useQuery } from '@tanstack/react-query';
import { Ellipsis, Plus } from 'lucide-react';
import { call, createKey, deleteUser, listFailedLogins, listUsage, listUsers, putUser, useChange, type UserDetail } from '../api';
import { bytes, count } from '../lib/format';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { Dialog, notify } from '../ui/Dialog';
import { List, principalColumn, query } from './List';
import { SecretDialog } from './SecretDialog';

type DialogName = 'create' | `${'change' | 'key' | 'delete'}:${string}`;

const DAY = 86_400;
const load = () => call(listUsers({ query }));

export function UsersTab() {
  const dialog = useDialog<DialogName>();
  const users = useQuery({ queryKey: ['users'], queryFn: load }).data?.items;
  const [kind, name] = dialog.name?.split(':') ?? [];
  const user = users?.find((it) => it.name === name);
  const create = (
    <Button leftSection={<Plus />} onClick={() => dialog.open('create')}>
      {t('Create a user')}
    </Button>
  );
  return (
    <>
      <List
        title={t('Users')}
        name="users"
        actions={create}
        load={load}
        columns={[
          principalColumn(),
          { title: t('Member of'), isMinor: true, cell: (row) => row.groups.join(', ') || '–' },
          { title: t('Password'), cell: (row) => (row.has_password ? t('Set') : '–') },
          { title: t('Action'), isNumber: true, cell: (row) => <UserMenu name={row.name} /> },
        ]}
      />
      <FailedLogins />
      <Usage />
      {users && kind === 'create' && <UserDialog users={users} />}
      {user && kind === 'change' && <UserDialog user={user} />}
      {user && kind === 'key' && <KeyDialog user={user.name} />}
      {user && kind === 'delete' && <DeleteDialog user={user.name} />}
    </>
  );
}

function UserMenu({ name }: { name: string }) {
  const { open } = useDialog<DialogName>();
  return (
    <Menu>
      <Menu.Target>
        <ActionIcon variant="default" display="flex" ml="auto" aria-label={t('Manage {name}', { name })}>
          <Ellipsis />
        </ActionIcon>
      </Menu.Target>
      <Menu.Dropdown>
        <Menu.Item onClick={() => open(`key:${name}`)}>{t('Create a key')}</Menu.Item>
        <Menu.Item onClick={() => open(`change:${name}`)}>{t('Change password and groups')}</Menu.Item>
        <Menu.Item c="var(--bad)" onClick={() => open(`delete:${name}`)}>
          {t('Delete the user')}
        </Menu.Item>
      </Menu.Dropdown>
    </Menu>
  );
}

/** Changes `user`, or creates one that is not among `users`. */
function UserDialog({ user, users }: { user?: UserDetail; users?: UserDetail[] }) {
  const { close } = useDialog();
  const shownGroups = user?.groups.join(', ') ?? '';
  const [{ name, password, groups }, set] = useSetState({ name: user?.name ?? '', password: '', groups: shownGroups });
  // The same request would change that user.
  const isTaken = users?.some((it) => it.name === name.trim());
  // A group's name can have a comma, so a field that is not edited is not sent.
  const listed = groups === shownGroups ? undefined : groups.split(',').flatMap((group) => group.trim() || []);
  const change = useChange(
    () => call(putUser({ path: { user: name.trim() }, body: { password: password || undefined, groups: listed } })),
    () => (user || notify(t('The user has no permissions until you grant some with an ACL.')), close()),
  );
  const title = user ? `${t('Change password and groups')} · ${user.name}` : t('Create a user');
  return (
    <Dialog title={title} action={user ? t('Apply') : t('Create')} change={change} isReady={name.trim() !== '' && !isTaken} size="md">
      {!user && (
        <TextInput
          label={t('Name')}
          data-autofocus
          autoComplete="off"
          error={isTaken && t('This user already exists.')}
          value={name}
          onChange={({ target }) => set({ name: target.value })}
        />
      )}
      <TextInput
        label={t('Password')}
        description={
          user
            ? t('Leave it empty to keep the password.')
            : t('At least 8 characters. For an application, leave this empty and create an API key.')
        }
        type="password"
        autoComplete="new-password"
        value={password}
        onChange={({ target }) => set({ password: target.value })}
      />
      <TextInput
        label={t('Member of')}
        description={t('Groups of users, separated by commas.')}
        value={groups}
        onChange={({ target }) => set({ groups: target.value })}
      />
    </Dialog>
  );
}

function KeyDialog({ user }: { user: string }) {
  return (
    <SecretDialog
      title={`${t('Create a key')} · ${user}`}
      lifetimes={[0, 30 * DAY, 90 * DAY, 365 * DAY]}
      create={(body) => call(createKey({ path: { user }, body }))}
    >
      <Text size="sm">{t('A key has the same permissions as its user. Applications send it as a bearer token.')}</Text>
    </SecretDialog>
  );
}

function DeleteDialog({ user }: { user: string }) {
  const change = useChange(() => call(deleteUser({ path: { user } })), useDialog().close);
  return (
    <Dialog title={`${t('Delete the user')} · ${user}`} action={t('Delete')} change={change} confirm={user} size="md">
      <Text size="sm">{t('This also removes its keys, tokens and ACLs. It cannot be undone.')}</Text>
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

function Usage() {
  const amount = (resource: string, value: number) => (resource.endsWith('_bytes') ? bytes(value) : count(value));
  return (
    <List
      title={t('Resource usage')}
      name="usage"
      load={() => call(listUsage({ query }))}
      columns={[
        principalColumn(),
        { title: t('Resource'), cell: (row) => <span className="breaks">{row.resource}</span> },
        { title: t('In use'), isNumber: true, cell: (row) => amount(row.resource, row.used) },
        { title: t('Current limit'), isNumber: true, isMinor: true, cell: (row) => amount(row.resource, row.limit) },
      ]}
    />
  );
}
