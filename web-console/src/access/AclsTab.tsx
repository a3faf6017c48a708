// Lists, adds and removes ACLs, and shows why the node allows or denies an operation.

import { Alert, Button, Group, NativeSelect, Text, TextInput } from '@mantine/core';
import { useSetState } from '@mantine/hooks';
import { useMutation } from '@tanstack/react-query';
import { Plus } from 'lucide-react';
import { useState } from 'react';
import { type AclDetail, type AclCheck, type AlterAcls, alterAcls, call, checkAcl, listAcls, useCaller, useChange } from '../api';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { Dialog } from '../ui/Dialog';
import { Failure } from '../ui/Failure';
import { Section } from '../ui/Page';
import { actionColumn, List, principalColumn, query } from './List';

const RESOURCE_TYPES = ['topic', 'group', 'transactional_id', 'cluster'];
const OPERATIONS = ['read', 'write', 'create', 'delete', 'alter', 'describe', 'describe_configs', 'alter_configs'];

const resourceOf = (acl: AclDetail) => `${acl.resource_type} ${acl.name}${acl.pattern_type === 'prefixed' ? '*' : ''}`;

export function AclsTab() {
  const dialog = useDialog<'add' | 'remove'>();
  const [chosen, setChosen] = useState<AclDetail>();
  const add = (
    <Button leftSection={<Plus />} onClick={() => dialog.open('add')}>
      {t('Grant a permission')}
    </Button>
  );
  return (
    <>
      <List
        title={t('ACLs')}
        name="acls"
        actions={add}
        load={() => call(listAcls({ query }))}
        columns={[
          principalColumn(),
          {
            title: t('Operation'),
            cell: (row) => <span className={row.permission === 'deny' ? 'bad' : undefined}>{`${row.permission} ${row.operation}`}</span>,
          },
          { title: t('Resource'), cell: (row) => <span className="breaks">{resourceOf(row)}</span> },
          { title: t('Address'), isMinor: true, cell: (row) => row.host },
          actionColumn(t('Remove'), (row: AclDetail) => (setChosen(row), dialog.open('remove'))),
        ]}
      />
      <Check />
      {dialog.name === 'add' && <GrantDialog />}
      {dialog.name === 'remove' && chosen && <RemoveDialog acl={chosen} />}
    </>
  );
}

const FORM = {
  principal: '',
  template: 'producer',
  topic: '',
  group: '',
  name: '',
  operation: 'read',
  resource_type: 'topic',
  permission: 'allow',
};

/** `shop.*` is a prefix. The single `*` is the name that means all. */
const prefixOf = (text: string) => /^(.+)\*$/.exec(text.trim())?.[1];

function requestOf({ principal: typed, template, topic, group, name, ...acl }: typeof FORM): AlterAcls {
  const principal = /^(User|Group):/.test(typed.trim()) ? typed.trim() : `User:${typed.trim()}`;
  if (template === 'single') {
    const pattern = { name: prefixOf(name) ?? name.trim(), pattern_type: prefixOf(name) ? 'prefixed' : 'literal' };
    return { add: [{ principal, ...acl, ...(acl.resource_type !== 'cluster' && pattern) }] };
  }
  const pattern = (text: string) => (prefixOf(text) ? { prefix: prefixOf(text) } : { name: text.trim() });
  return {
    grant: [
      {
        principal,
        template,
        ...(template !== 'operator' && { topic: pattern(topic) }),
        ...(template === 'consumer' && { group: pattern(group) }),
      },
    ],
  };
}

function GrantDialog() {
  const [form, set] = useSetState(FORM);
  const change = useChange(() => call(alterAcls({ body: requestOf(form) })), useDialog().close);
  const bound = (field: keyof typeof FORM) => ({
    value: form[field],
    onChange: ({ target }: { target: { value: string } }) => set({ [field]: target.value }),
  });
  const named = { required: true, withAsterisk: false, description: t('A name, a prefix such as shop.*, or * for all.') };
  const templates = {
    producer: t('Write to a topic'),
    consumer: t('Read a topic in a group'),
    browser_tail: t('Read a topic'),
    operator: t('Manage the cluster, without access to records'),
    single: t('A single operation'),
  };
  return (
    <Dialog title={t('Grant a permission')} action={t('Apply')} change={change} isReady={form.principal.trim() !== ''} size="md">
      <TextInput label={t('Principal')} description={t('A user, or Group:NAME.')} data-autofocus {...bound('principal')} />
      <NativeSelect
        label={t('Permission')}
        data={Object.entries(templates).map(([value, label]) => ({ value, label }))}
        {...bound('template')}
      />
      {!['operator', 'single'].includes(form.template) && <TextInput label={t('Topic')} {...named} {...bound('topic')} />}
      {form.template === 'consumer' && <TextInput label={t('Group')} {...named} {...bound('group')} />}
      {form.template === 'single' && (
        <>
          <Group grow>
            <NativeSelect label={t('Effect')} data={['allow', 'deny']} {...bound('permission')} />
            <NativeSelect label={t('Operation')} data={[...OPERATIONS, 'all']} {...bound('operation')} />
            <NativeSelect label={t('Resource')} data={RESOURCE_TYPES} {...bound('resource_type')} />
          </Group>
          {form.resource_type !== 'cluster' && <TextInput label={t('Name')} {...named} {...bound('name')} />}
        </>
      )}
    </Dialog>
  );
}

function RemoveDialog({ acl }: { acl: AclDetail }) {
  const change = useChange(() => call(alterAcls({ body: { remove: [acl] } })), useDialog().close);
  return (
    <Dialog title={`${t('Remove')} · ${acl.principal}`} action={t('Remove')} change={change} size="md">
      <Text size="sm">{`${acl.permission} ${acl.operation} · ${resourceOf(acl)}`}</Text>
    </Dialog>
  );
}

function Check() {
  const check = useMutation({
    mutationFn: (form: HTMLFormElement) => {
      const body = Object.fromEntries([...new FormData(form)].filter(([, value]) => value)) as unknown as AclCheck;
      return call(checkAcl({ body }));
    },
  });
  return (
    <Section title={t('Check a permission')}>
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
        <Alert role="status" color={check.data.allowed ? 'green' : 'red'} title={check.data.allowed ? t('Allowed') : t('Denied')}>
          {check.data.detail}
        </Alert>
      )}
    </Section>
  );
}
