// Edits topic or cluster configs. Changes are collected and previewed before they are applied.

import { ActionIcon, Alert, Badge, Button, Group, NativeSelect, Text, TextInput } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { RotateCcw } from 'lucide-react';
import { useState } from 'react';
import { type ConfigValue, ONCE, useChange } from '../api';
import { t } from '../lib/text';
import { useDialog, useQueryState } from '../lib/url';
import { DataTable, NameFilter } from '../ui/DataTable';
import { Dialog, notify } from '../ui/Dialog';
import { Empty, Loaded } from '../ui/Failure';
import { CONFIGS, deletesRecords, describeValue, normalise, topicConfigOf } from './known';

/** The new values by name; `null` removes the owner's own value. */
type Edits = Record<string, string | null>;
type Configs = Record<string, ConfigValue>;

type Props = {
  owner: 'topic' | 'cluster';
  configs: Configs;
  isFixed?: boolean;
  /** Returns the configs after the change. With `isDryRun`, nothing changes. */
  alter: (config: Edits, isDryRun: boolean) => Promise<Configs>;
};

export function ConfigEditor(props: Props) {
  const { owner, configs, isFixed } = props;
  const dialog = useDialog<'plan'>();
  const [{ q = '' }] = useQueryState<'q'>();
  const [edits, setEdits] = useState<Edits>({});
  const changes = Object.entries(edits)
    .map(([name, text]) => [name, text ? normalise(name, text) : null] as const)
    .filter(([name, value]) => (value === null ? configs[name]?.source === owner : value !== configs[name]?.value));
  const known = Object.keys(CONFIGS);
  const rank = (name: string) => (known.includes(topicConfigOf(name)) ? known.indexOf(topicConfigOf(name)) : known.length);
  const shown = Object.entries(configs)
    .filter(([name]) => name.includes(q.toLowerCase()))
    .sort(([a], [b]) => rank(a) - rank(b));
  return (
    <>
      <Group justify="space-between" gap="xs" className="sticky">
        <NameFilter label={t('Filter configs')} />
        {!isFixed && (
          <Group gap="xs">
            {changes.length > 0 && (
              <Button variant="default" onClick={() => setEdits({})}>
                {t('Discard')}
              </Button>
            )}
            <Button disabled={changes.length === 0} onClick={() => dialog.open('plan')}>
              {t('Review {n} {n|change|changes}', { n: changes.length })}
            </Button>
          </Group>
        )}
      </Group>
      {shown.length === 0 ? (
        <Empty title={t('Nothing has this name.')} />
      ) : (
        <div className="panel configs">
          {shown.map(([name, config]) => (
            <div key={name} data-changed={changes.some((it) => it[0] === name)}>
              <ConfigRow
                {...props}
                name={name}
                config={config}
                edit={edits[name]}
                onEdit={(value) => setEdits({ ...edits, [name]: value })}
              />
            </div>
          ))}
        </div>
      )}
      {dialog.name === 'plan' && changes.length > 0 && (
        <PlanDialog {...props} edits={Object.fromEntries(changes)} onApplied={() => setEdits({})} />
      )}
    </>
  );
}

type RowProps = Props & { name: string; config: ConfigValue; edit?: string | null; onEdit: (value: string | null) => void };

function ConfigRow({ owner, isFixed, name, config, edit, onEdit }: RowProps) {
  const [help, choices] = CONFIGS[topicConfigOf(name)] ?? [];
  const value = edit === undefined ? config.value : (edit ?? '');
  const field = { id: name, value, disabled: isFixed, onChange: ({ target }: { target: { value: string } }) => onEdit(target.value) };
  const reset = t('Reset {name} to its default', { name });
  return (
    <>
      <div>
        <label htmlFor={name} className="mono">
          {name}
        </label>{' '}
        {config.source !== 'default' && (
          <Badge variant="light" tt="none">
            {config.source === 'topic' ? t('Set on the topic') : t('Set for the cluster')}
          </Badge>
        )}
        <Text size="xs" c="dimmed">
          {help && t(help)}
        </Text>
      </div>
      {choices ? (
        <NativeSelect {...field} data={[...(value ? [] : [{ value: '', label: t('Default') }]), ...new Set([...choices, config.value])]} />
      ) : (
        <TextInput {...field} placeholder={t('Default')} autoComplete="off" />
      )}
      <Text size="sm" c="dimmed">
        {describeValue(name, normalise(name, value))}
      </Text>
      {config.source === owner && !isFixed && (
        <ActionIcon variant="default" aria-label={reset} title={reset} onClick={() => onEdit(null)}>
          <RotateCcw />
        </ActionIcon>
      )}
    </>
  );
}

function PlanDialog({ owner, configs, alter, edits, onApplied }: Props & { edits: Edits; onApplied: () => void }) {
  const { close } = useDialog();
  const plan = useQuery({ ...ONCE, queryKey: ['config-plan', edits], queryFn: () => alter(edits, true) });
  const change = useChange(
    () => alter(edits, false),
    () => (notify(t('The configs were changed.')), close(), onApplied()),
  );
  const rows = Object.keys(edits).map((name) => ({ name, before: configs[name]?.value ?? '', after: plan.data?.[name]?.value ?? '' }));
  const shown = (name: string, value: string) => (
    <>
      {value}{' '}
      <Text size="xs" c="dimmed">
        {describeValue(name, value)}
      </Text>
    </>
  );
  return (
    <Dialog title={t('Change configs')} action={t('Apply')} change={change} isReady={plan.isSuccess}>
      <Loaded query={plan}>
        {() => (
          <>
            {owner === 'cluster' && (
              <Text size="sm">{t('The change applies immediately to every topic that does not override the config.')}</Text>
            )}
            <DataTable
              label={t('Plan')}
              pageName="plan"
              rows={rows}
              rowKey={(row) => row.name}
              columns={[
                { title: t('Config'), cell: (row) => <span className="mono">{row.name}</span> },
                { title: t('Before'), cell: (row) => shown(row.name, row.before) },
                { title: t('After'), cell: (row) => shown(row.name, row.after) },
              ]}
            />
            {rows.some((row) => deletesRecords(topicConfigOf(row.name), row.before, row.after)) && (
              <Alert color="yellow">{t('This change may cause existing records to be deleted.')}</Alert>
            )}
          </>
        )}
      </Loaded>
    </Dialog>
  );
}
