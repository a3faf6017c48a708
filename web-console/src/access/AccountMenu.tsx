// The header menu that shows the signed-in user and lets them sign out.

import { Button, Menu } from '@mantine/core';
import { useMutation } from '@tanstack/react-query';
import { UserRound } from 'lucide-react';
import { call, type Caller, callerQuery, deleteSession, queries } from '../api';
import { t } from '../lib/text';
import { notify } from '../ui/Dialog';

export function AccountMenu({ caller: { principal, method } }: { caller: Caller }) {
  const signOut = useMutation({
    mutationFn: () => call(deleteSession()),
    onSuccess: () => queries.cancelQueries(callerQuery).then(() => queries.setQueryData(callerQuery.queryKey, { hasEnded: false })),
    onError: () => notify(t('Could not sign out. Try again.')),
  });
  return (
    <Menu>
      <Menu.Target>
        <Button variant="default" fw={400} px={9} aria-label={t('Signed in as {principal}', { principal })}>
          <UserRound />
          <span className="wide principal">{principal}</span>
        </Button>
      </Menu.Target>
      <Menu.Dropdown maw="20rem">
        <Menu.Label>{principal}</Menu.Label>
        {/* A certificate, or a header that a proxy adds, comes again with the next request. */}
        {method === 'token' && <Menu.Item onClick={() => signOut.mutate()}>{t('Sign out')}</Menu.Item>}
      </Menu.Dropdown>
    </Menu>
  );
}
