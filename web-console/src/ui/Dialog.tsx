// Dialogs that change something on the node.

import { Button, Code, Group, Modal, Stack, TextInput } from '@mantine/core';
import { notifications } from '@mantine/notifications';
import { type ReactNode, useEffect, useState } from 'react';
import { t } from '../lib/text';
import { useDialog } from '../lib/url';
import { Failure } from './Failure';

type Props = {
  title: string;
  action: string;
  change: { mutate: () => void; isPending: boolean; error: unknown };
  isReady?: boolean;
  /** For a change that deletes data: the name that has to be typed. */
  confirm?: string;
  size?: string;
  hasCancel?: boolean;
  children: ReactNode;
};

/** Returns the focus to where it was when the component appeared. The kit does so only for dialogs that stay mounted. */
export function useReturnedFocus() {
  const [opener] = useState(document.activeElement);
  useEffect(
    () => () => (opener?.isConnected ? (opener as HTMLElement) : document.querySelector('main'))?.focus({ preventScroll: true }),
    [opener],
  );
}

export function Dialog({ title, action, change, isReady = true, confirm, size = 'lg', hasCancel = true, children }: Props) {
  const { close } = useDialog();
  const [typed, setTyped] = useState('');
  const canSubmit = isReady && (confirm === undefined || typed === confirm);
  useReturnedFocus();
  return (
    <Modal opened onClose={close} title={title} size={size} closeOnClickOutside={false} closeButtonProps={{ 'aria-label': t('Close') }}>
      <Stack
        renderRoot={(props) => (
          <form {...props} onSubmit={(event) => (event.preventDefault(), canSubmit && !change.isPending && change.mutate())} />
        )}
      >
        {children}
        {confirm !== undefined && (
          <TextInput
            label={
              <>
                {t('To confirm, type:')} <Code>{confirm}</Code>
              </>
            }
            value={typed}
            data-autofocus
            autoComplete="off"
            onChange={({ target }) => setTyped(target.value)}
          />
        )}
        <Failure error={change.error} />
        <Group justify="flex-end" gap="xs">
          {hasCancel && (
            <Button variant="default" onClick={close}>
              {t('Cancel')}
            </Button>
          )}
          <Button type="submit" color={confirm === undefined ? undefined : 'red.9'} disabled={!canSubmit} loading={change.isPending}>
            {action}
          </Button>
        </Group>
      </Stack>
    </Modal>
  );
}

export function notify(message: ReactNode, autoClose = 5_000) {
  return notifications.show({ message, autoClose, role: 'status', closeButtonProps: { 'aria-label': t('Close') } });
}
