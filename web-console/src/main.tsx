// Starts the console: theme, routes, and the first render.

import '@mantine/core/styles.css';
import '@mantine/notifications/styles.css';
import './style.css';

import { createTheme, type CSSVariablesResolver, MantineProvider } from '@mantine/core';
import { Notifications } from '@mantine/notifications';
import { QueryClientProvider } from '@tanstack/react-query';
import { createRootRoute, createRoute, createRouter, Link, RouterProvider } from '@tanstack/react-router';
import { createRoot } from 'react-dom/client';
import { AccessPage } from './access/AccessPage';
import { AclsTab } from './access/AclsTab';
import { AuditTab } from './access/AuditTab';
import { TokensTab } from './access/TokensTab';
import { UsersTab } from './access/UsersTab';
import { queries } from './api';
import { ClusterPage } from './cluster/ClusterPage';
import { ClusterConfigs, TopicConfigs } from './configs/pages';
import { GroupPage } from './groups/GroupPage';
import { GroupsPage } from './groups/GroupsPage';
import { KeysTab } from './keys/KeysTab';
import { t } from './lib/text';
import { parseSearch, type Query, stringifySearch } from './lib/url';
import { OverviewPage } from './overview/OverviewPage';
import { QueuePage } from './queues/QueuePage';
import { QueuesPage } from './queues/QueuesPage';
import { RecordsTab } from './records/RecordsTab';
import { Shell } from './Shell';
import { OverviewTab } from './topics/OverviewTab';
import { TopicPage } from './topics/TopicPage';
import { TopicsPage } from './topics/TopicsPage';
import { TransactionsPage } from './transactions/TransactionsPage';
import { Empty, Failure } from './ui/Failure';
import { Page } from './ui/Page';

const root = createRootRoute({ component: Shell, validateSearch: (query) => query as Query });
const getParentRoute = () => root;
const topic = createRoute({ getParentRoute, path: 'topics/$topic', component: TopicPage });
const access = createRoute({ getParentRoute, path: 'access', component: AccessPage });

const router = createRouter({
  routeTree: root.addChildren([
    createRoute({ getParentRoute, path: '/', component: OverviewPage }),
    createRoute({ getParentRoute, path: 'topics', component: TopicsPage }),
    topic.addChildren([
      createRoute({ getParentRoute: () => topic, path: '/', component: RecordsTab }),
      createRoute({ getParentRoute: () => topic, path: 'keys', component: KeysTab }),
      createRoute({ getParentRoute: () => topic, path: 'overview', component: OverviewTab }),
      createRoute({ getParentRoute: () => topic, path: 'configs', component: TopicConfigs }),
    ]),
    createRoute({ getParentRoute, path: 'groups', component: GroupsPage }),
    createRoute({ getParentRoute, path: 'groups/$group', component: GroupPage }),
    createRoute({ getParentRoute, path: 'queues', component: QueuesPage }),
    createRoute({ getParentRoute, path: 'queues/$queue', component: QueuePage }),
    createRoute({ getParentRoute, path: 'transactions', component: TransactionsPage }),
    createRoute({ getParentRoute, path: 'cluster', component: ClusterPage }),
    createRoute({ getParentRoute, path: 'cluster/configs', component: ClusterConfigs }),
    access.addChildren([
      createRoute({ getParentRoute: () => access, path: '/', component: UsersTab }),
      createRoute({ getParentRoute: () => access, path: 'tokens', component: TokensTab }),
      createRoute({ getParentRoute: () => access, path: 'acls', component: AclsTab }),
      createRoute({ getParentRoute: () => access, path: 'audit', component: AuditTab }),
    ]),
  ]),
  // The node's `<base>` is relative to the first URL. The browser has resolved it by now, and it must not move with later ones.
  basepath: new URL((document.querySelector('base')!.href = document.baseURI)).pathname,
  parseSearch,
  stringifySearch,
  notFoundMode: 'root',
  defaultRemountDeps: ({ params }) => params,
  defaultErrorComponent: Failure,
  defaultNotFoundComponent: () => (
    <Page title={t('Not found')}>
      <Empty title={t('The console has no such page.')}>
        <Link to="/topics">{t('Show all topics')}</Link>
      </Empty>
    </Page>
  ),
});

declare module '@tanstack/react-router' {
  interface Register {
    router: typeof router;
  }
}

const theme = createTheme({
  primaryColor: 'tide',
  primaryShade: 7,
  colors: { tide: ['#e6f6fa', '#cdebf3', '#a2d9e7', '#74c6db', '#54bdd6', '#2a9fbd', '#14839f', '#0b6e85', '#095b6e', '#074756'] },
  defaultRadius: 'md',
  respectReducedMotion: true,
  cursorType: 'pointer',
  components: { Menu: { defaultProps: { position: 'bottom-end', shadow: 'md', withInitialFocusPlaceholder: false } } },
});

// The kit's own shades for these have less contrast than WCAG AA asks for.
const contrast: CSSVariablesResolver = () => ({
  variables: {},
  light: {
    '--mantine-color-dimmed': '#5c636a',
    '--mantine-color-placeholder': '#6c737a',
    '--mantine-color-error': '#c92a2a',
    '--mantine-color-yellow-light-color': '#8a4b00',
    '--mantine-color-green-light-color': '#19622b',
    '--mantine-color-red-light-color': '#b02222',
  },
  dark: { '--mantine-color-dimmed': '#a9aeb4', '--mantine-color-placeholder': '#999fa5', '--mantine-color-error': '#ff8787' },
});

createRoot(document.getElementById('root')!).render(
  <MantineProvider theme={theme} cssVariablesResolver={contrast} defaultColorScheme="auto">
    <QueryClientProvider client={queries}>
      <Notifications position="bottom-left" limit={3} />
      <RouterProvider router={router} />
    </QueryClientProvider>
  </MantineProvider>,
);
