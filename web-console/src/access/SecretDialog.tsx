// Creates an API key or a token, and shows its secret once.

import { Alert, NativeSelect, TextInput } from '@mantine/core';
import { useSetState } from '@mantine/hooks';
import type { ReactNode } from 'react';
import { type CreateToken, type TokenDetail, useChange } from '../api';
import { duration } from '../lib/format';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { Copyable } from '../ui/Copy';
import { Dialog } from '../ui/Dialog';

type Props = {
  title: string;
  /** The choices in seconds; 0 is no end. */
  lifetimes: number[];
  create: (body: CreateToken) => Promise<TokenDetail>;
  children: ReactNode;
};

export function SecretDialog({ title, lifetimes, create, children }: Props) {
  const { close } = useDialog();
  const [{ name, seconds }, set] = useSetState({ name: '', seconds: lifetimes[0]! });
  const change = useChange(() => create({ name: name.trim() || undefined, expires_in_ms: seconds * 1_000 || undefined }));
  if (change.data?.token) {
    return (
      <Dialog title={title} action={t('Done')} change={{ mutate: close, isPending: false, error: null }} hasCancel={false}>
        <Alert color="yellow">{t('Copy the secret now. It is never shown again.')}</Alert>
        <Copyable text={change.data.token} label={t('Copy the secret')} />
      </Dialog>
    );
  }
  return (
    <Dialog title={title} action={t('Create')} change={change}>
      {children}
      <TextInput label={t('Name')} data-autofocus value={name} onChange={({ target }) => set({ name: target.value })} />
      <NativeSelect
        label={t('Valid for')}
        value={seconds}
        data={lifetimes.map((it) => ({ value: String(it), label: it ? duration(it) : t('No limit') }))}
        onChange={({ target }) => set({ seconds: Number(target.value) })}
      />
    </Dialog>
  );
}
