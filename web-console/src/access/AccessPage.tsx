// The Access page, with tabs for users, tokens, ACLs and the audit trail.

import { Text } from '@mantine/core';
import { Link, Outlet } from '@tanstack/react-router';
import { useCaller } from '../api';
import { t } from '../lib/text';
import { Empty } from '../ui/Failure';
import { Page } from '../ui/Page';

export function AccessPage() {
  const isOpen = useCaller()?.method === 'none';
  const activeOptions = { exact: true, includeSearch: false };
  const tabs = [
    ['/access', t('Users')],
    ['/access/tokens', t('Keys and tokens')],
    ['/access/acls', t('ACLs')],
    ['/access/audit', t('Audit trail')],
  ] as const;
  return (
    <Page title={t('Access')}>
      {isOpen ? (
        <Empty title={t('This node needs no credentials. Every client has all permissions.')}>
          <Text size="sm" c="dimmed">
            {t('To use accounts, start it with auth.required=true.')}
          </Text>
        </Empty>
      ) : (
        <>
          <nav aria-label={t('Access')}>
            {tabs.map(([to, label]) => (
              <Link key={to} to={to} activeOptions={activeOptions}>
                {label}
              </Link>
            ))}
          </nav>
          <Outlet />
        </>
      )}
    </Page>
  );
}
