// The layout that all pages share: navigation, the session, the node's status, and the user's preferences.

import { ActionIcon, Alert, Button, Group, Kbd, NativeSelect, Popover, Stack, useMantineColorScheme } from '@mantine/core';
import { useDisclosure, useHotkeys } from '@mantine/hooks';
import { notifications } from '@mantine/notifications';
import { useQuery } from '@tanstack/react-query';
import { Link, Outlet } from '@tanstack/react-router';
import { Search, Settings, TriangleAlert } from 'lucide-react';
import { useEffect, useLayoutEffect, useState } from 'react';
import { AccountMenu } from './access/AccountMenu';
import { SignIn } from './access/SignIn';
import { callerQuery, clusterQuery, isProblem, queries } from './api';
import { HealthLink, Problems } from './cluster/Health';
import { clusterProblems } from './cluster/problems';
import { time } from './lib/format';
import { LOCAL_ZONE, type Preferences, setPreferences, usePreferences } from './lib/preferences';
import { t } from './lib/text';
import logo from './logo.svg';
import { Palette } from './Palette';
import { Loaded } from './ui/Failure';

export function Shell() {
  const { language, zone } = usePreferences();
  const session = useQuery(callerQuery);
  const { data, error, dataUpdatedAt } = session;
  const caller = data?.caller;
  const identity = caller && `${caller.principal} ${caller.token_id}`;
  // The next caller must not see what this one has loaded. The pages of the next one are mounted only after that is removed.
  const [cached, setCached] = useState(identity);
  useLayoutEffect(() => {
    queries.removeQueries({ predicate: ({ queryKey }) => queryKey[0] !== callerQuery.queryKey[0] });
    notifications.clean();
    setCached(identity);
  }, [identity]);
  const isIn = caller !== undefined && identity === cached;
  useEffect(() => void (document.documentElement.lang = language), [language]);
  return (
    <>
      <header className="top">
        <button className="skip" onClick={() => document.querySelector('main')?.focus()}>
          {t('Skip to the content')}
        </button>
        <Link to="/" className="brand" aria-label="Tidegate">
          <img src={logo} alt="" width={26} height={26} />
          <span className="wide">Tidegate</span>
        </Link>
        {isIn && <Navigation />}
        <Group gap="xs" ml="auto" wrap="nowrap" className="tools">
          {isIn && <HealthLink />}
          {isIn && <Finder />}
          <PreferencesMenu />
          {isIn && caller.method !== 'none' && <AccountMenu caller={caller} />}
        </Group>
      </header>
      <main tabIndex={-1}>
        {error && caller && !isProblem(error) && (
          <Alert color="yellow" icon={<TriangleAlert />} title={t('The node is not responding')} mb="md">
            {t('Showing data from {time}. The console keeps retrying.', { time: time(dataUpdatedAt).slice(0, 19) })}
          </Alert>
        )}
        {/* Texts and times are made by plain functions, so the page is remounted when a preference changes. */}
        {isIn && <Outlet key={language + zone} />}
        {data && !caller && <SignIn hasEnded={Boolean(data.hasEnded)} />}
        {!data && isProblem(error) && <NodeLeaseExpired />}
        {!data && <Loaded query={session}>{() => null}</Loaded>}
      </main>
    </>
  );
}

/** A node without a majority serves few requests, but it still reports the reason. */
function NodeLeaseExpired() {
  const cluster = useQuery(clusterQuery).data;
  return <Stack mb="md">{cluster && <Problems problems={clusterProblems(cluster)} />}</Stack>;
}

function Navigation() {
  return (
    <nav>
      <Link to="/" activeOptions={{ exact: true, includeSearch: false }}>
        {t('Overview')}
      </Link>
      <Link to="/topics">{t('Topics')}</Link>
      <Link to="/groups">{t('Groups')}</Link>
      <Link to="/queues">{t('Queues')}</Link>
      <Link to="/transactions">{t('Transactions')}</Link>
      <Link to="/cluster">{t('Cluster')}</Link>
      <Link to="/access">{t('Access')}</Link>
    </nav>
  );
}

function Finder() {
  const [isFinding, palette] = useDisclosure();
  useHotkeys([['mod+K', palette.toggle]], []);
  const label = t('Find a topic, group or action');
  return (
    <>
      <Button
        variant="default"
        visibleFrom="md"
        fw={400}
        leftSection={<Search />}
        rightSection={<Kbd size="xs">Ctrl K</Kbd>}
        title={label}
        onClick={palette.open}
      >
        {t('Find')}
      </Button>
      <ActionIcon variant="default" size="input-sm" hiddenFrom="md" aria-label={label} onClick={palette.open}>
        <Search />
      </ActionIcon>
      {isFinding && <Palette onClose={palette.close} />}
    </>
  );
}

function PreferencesMenu() {
  const { language, zone } = usePreferences();
  const { colorScheme, setColorScheme } = useMantineColorScheme();
  const options = (labels: Record<string, string>) => Object.entries(labels).map(([value, label]) => ({ value, label }));
  const named = Intl.supportedValuesOf('timeZone').filter((zone) => zone !== 'UTC');
  return (
    <Popover position="bottom-end" width={280} shadow="md" trapFocus returnFocus>
      <Popover.Target>
        <ActionIcon variant="default" size="input-sm" aria-label={t('Preferences')}>
          <Settings />
        </ActionIcon>
      </Popover.Target>
      <Popover.Dropdown>
        <Stack gap="xs">
          <NativeSelect
            label="Language · 语言"
            value={language}
            data={options({ en: 'English', 'zh-CN': '简体中文' })}
            onChange={({ target }) => setPreferences({ language: target.value as Preferences['language'] })}
          />
          <NativeSelect
            label={t('Colours')}
            value={colorScheme}
            data={options({ auto: t('System default'), light: t('Light'), dark: t('Dark') })}
            onChange={({ target }) => setColorScheme(target.value as typeof colorScheme)}
          />
          <NativeSelect
            label={t('Time zone')}
            value={zone}
            data={[...options({ local: t('Local ({zone})', { zone: LOCAL_ZONE }), UTC: 'UTC' }), ...named]}
            onChange={({ target }) => setPreferences({ zone: target.value })}
          />
        </Stack>
      </Popover.Dropdown>
    </Popover>
  );
}
