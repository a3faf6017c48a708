// The console on a node that needs credentials: signing in, and what each caller gets to see.

import { test as base, expect, type Page } from '@playwright/test';
import { addUser, GROUP, guardedSite, OTHER_GROUP, OTHER_TOPIC, PASSWORD, QUEUE, reading, RECORD, startSession, TOPIC } from './accounts';
import { button, choose, field, rows, submit } from './fixtures';
import { checkAppearance, APPEARANCES } from './appearance';
import { Provider } from './provider';
import { Site } from './site';

type Traffic = {
  /** The status and the URL of each response of the API. */
  answers: string[];
  /** The headers and bodies of these responses, and the frames from sockets. */
  texts: string[];
};

const test = base.extend<{ open: (view: string) => Promise<unknown>; traffic: Traffic }, { guarded: Site }>({
  guarded: [
    async ({}, use) => {
      const site = await guardedSite();
      await use(site);
      await site.close();
    },
    { scope: 'worker', timeout: 120_000 },
  ],
  open: ({ page, guarded }, use) => use((view) => page.goto(`${guarded.url}/console/${view}`)),
  traffic: [
    async ({ page }, use) => {
      const [traffic, faults]: [Traffic, string[]] = [{ answers: [], texts: [] }, []];
      page.on('pageerror', (error) => faults.push(String(error)));
      page.on('websocket', (socket) => socket.on('framereceived', ({ payload }) => traffic.texts.push(String(payload))));
      page.on('response', async (response) => {
        if (!response.url().includes('/v1/')) return;
        // The browser would answer this challenge with a dialog of its own.
        if (/\bbasic\b/i.test(response.headers()['www-authenticate'] ?? '')) faults.push(`Basic challenge at ${response.url()}`);
        traffic.answers.push(`${response.status()} ${response.url()}`);
        traffic.texts.push(JSON.stringify(response.headers()), await response.text().catch(() => ''));
      });
      await use(traffic);
      expect(faults).toEqual([]);
    },
    { auto: true },
  ],
});

const signInPage = (page: Page) => page.getByRole('heading', { name: 'Sign in' });
const liveBadge = (page: Page) => page.getByRole('status').filter({ hasText: 'Live' });

async function signIn(page: Page, user: string, password = PASSWORD) {
  await field(page, 'User').fill(user);
  await field(page, 'Password').fill(password);
  await button(page, 'Sign in').click();
}

/** The paths of the router that runs in the page, with a topic and a group filled in; and the views that load more than their path. */
async function allViews(page: Page): Promise<string[]> {
  await page.locator('main').waitFor();
  const paths: string[] = await page.evaluate('Object.keys(__TSR_ROUTER__.routesByPath)');
  const views = paths.map((path) => path.slice(1).replace('$topic', TOPIC).replace('$group', GROUP).replace('$queue', QUEUE));
  expect(views).toContain(`topics/${TOPIC}/configs`);
  expect(views.join(), 'each parameter needs a value here').not.toContain('$');
  return [...views, `topics/${TOPIC}?view=live`, `topics/${TOPIC}?record=0:0`, 'topics?internal=1'];
}

/** A way to get a session; the secrets that the caller may learn, and must be shown somewhere; and a text that each page has. */
type Caller = { enter: (page: Page, site: Site) => Promise<unknown>; learns: string[]; reads?: RegExp };

const CALLERS: Record<string, Caller> = {
  'no session': { enter: async () => {}, learns: [], reads: /^Sign in/ },
  'an expired session': {
    async enter(page, site) {
      await startSession(page, site.url, (await site.call('POST', '/v1/security/tokens', { expires_in_ms: 3_000 })).token);
      // The browser would drop the cookie at its end. The node must refuse it too.
      const cookies = (await page.context().cookies()).map((cookie) => ({ ...cookie, expires: -1 }));
      await page.context().addCookies(cookies);
      await expect.poll(async () => (await page.request.get(`${site.url}/v1/security/whoami`)).status()).toBe(401);
    },
    learns: [],
    reads: /^Sign in\s*Your session has ended/,
  },
  'a user without permissions': {
    enter: async (page, site) => startSession(page, site.url, await addUser(site, 'nobody')),
    learns: [],
    reads: /You need the "\w+" permission on the|that you are allowed to see|User:nobody.*This session/,
  },
  'a reader of one topic': {
    enter: async (page, site) => startSession(page, site.url, await addUser(site, 'reader', [TOPIC])),
    learns: [TOPIC, RECORD],
  },
  'the administrator': {
    enter: (page, site) => startSession(page, site.url, site.key),
    learns: [TOPIC, OTHER_TOPIC, GROUP, OTHER_GROUP, QUEUE, RECORD],
  },
};

for (const [name, { enter, learns, reads }] of Object.entries(CALLERS)) {
  test(`each route shows ${name} only what it may see`, async ({ page, open, guarded, traffic }) => {
    await enter(page, guarded);
    await open('');
    const [shown, sent] = [new Set<string>(), new Set<string>()];
    for (const view of await allViews(page)) {
      await page.goto('about:blank');
      traffic.texts.length = 0;
      await open(view);
      await page.locator('h1').waitFor();
      await page.waitForLoadState('networkidle');
      await expect(page.locator('[aria-label=Loading], .mantine-Loader-root'), view).toHaveCount(0);
      if (reads) await expect(page.locator('main'), view).toHaveText(reads);
      if (name === 'the administrator') await expect(page.getByText('Permission denied'), view).toHaveCount(0);
      // A name in the URL is the caller's own word. The node may repeat it.
      const secrets = (text: string) => (text.match(/secret-(record|\w+-\w)/g) ?? []).filter((it) => !view.includes(it));
      for (const secret of secrets(await page.content())) shown.add(secret);
      for (const secret of secrets(traffic.texts.join())) sent.add(secret);
      expect(learns, view).toEqual(expect.arrayContaining([...shown, ...sent]));
    }
    expect([shown, sent]).toEqual([new Set(learns), new Set(learns)]);
  });
}

test(
  'a password leads to the page that was asked for, and nothing of it stays for the next user',
  { tag: '@quick' },
  async ({ page, open, guarded }) => {
    await Promise.all([addUser(guarded, 'ann', [TOPIC]), addUser(guarded, 'bob')]);
    // The page of a queue has a parameter `state`, as the response of an OpenID provider has.
    await open(`topics/${TOPIC}?state=dead&text=record`);
    await signIn(page, 'ann', 'not the password');
    await expect(page.getByRole('alert')).toHaveText('Incorrect user name or password.');
    await signIn(page, 'ann');
    await expect(rows(page, 'Records')).toContainText([RECORD]);
    await expect(page).toHaveURL(/text=record$/);
    await page.getByRole('banner').getByRole('link', { name: 'Topics' }).click();
    await expect(rows(page, 'Topics')).toContainText([TOPIC]);

    const cookies = await page.context().cookies();
    expect(cookies).toMatchObject([{ name: 'tidegate_session', httpOnly: true, sameSite: 'Strict' }]);
    await button(page, 'Signed in as User:ann').click();
    await page.getByRole('menuitem', { name: 'Sign out' }).click();
    await expect(signInPage(page)).toBeVisible();
    expect(await page.context().cookies()).toEqual([]);
    const replayed = await fetch(`${guarded.url}/v1/topics`, { headers: { Cookie: `tidegate_session=${cookies[0]!.value}` } });
    expect(replayed.status).toBe(401);

    await page.route('**/v1/stats/topics*', () => {});
    await signIn(page, 'bob');
    await expect(page.getByRole('heading', { name: 'Topics' })).toBeVisible();
    expect(await page.content()).not.toContain(TOPIC);
  },
);

test('a token signs in, and scripts cannot read it afterwards', async ({ page, open, guarded }) => {
  await addUser(guarded, 'cora');
  await open('groups');
  await page.getByText('With a token').click();
  await field(page, 'Token').fill('tg_错');
  await page.keyboard.press('Enter');
  await expect(page.getByRole('alert')).toHaveText('The token is invalid or has expired.');
  await field(page, 'Token').fill(` ${guarded.key} `);
  await page.keyboard.press('Enter');
  await expect(rows(page, 'Groups')).toHaveCount(2);
  await page.reload();
  await expect(button(page, 'Signed in as User:admin')).toHaveText('User:admin');
  const readable = () => JSON.stringify([document.cookie, localStorage, sessionStorage, location.href, history.state]);
  expect(await page.evaluate(readable)).not.toMatch(/tg_|tidegate_session/);
});

test('a live tail ends with its permission, and leads to the sign-in page with its session', async ({ page, open, guarded }) => {
  const session = await startSession(page, guarded.url, await addUser(guarded, 'carl', [TOPIC]));
  await open(`topics/${TOPIC}?view=live`);
  await expect(liveBadge(page)).toBeVisible();
  // A hidden page does not poll, so only the socket can tell of the end.
  await page.evaluate(() => Object.defineProperty(document, 'visibilityState', { value: 'hidden' }));
  await guarded.call('DELETE', `/v1/security/tokens/${session.id}`);
  await expect(page.getByText('Your session has ended.')).toBeVisible();
  await signIn(page, 'carl');
  await expect(liveBadge(page)).toBeVisible();

  const describing = { ...reading('carl', TOPIC), operation: 'describe' };
  await guarded.call('PATCH', '/v1/security/acls', { add: [describing], remove: [reading('carl', TOPIC)] });
  await expect(page.getByRole('alert')).toContainText(`You need the "read" permission on the topic ${TOPIC}.`);
  await expect(page.getByRole('status')).toHaveText('Ended');
});

test('a refused request is not retried, and a denied change names its permission', async ({ page, open, guarded, traffic }) => {
  await startSession(page, guarded.url, await addUser(guarded, 'dora', [TOPIC]));
  await page.clock.install();
  await open('cluster');
  await expect(page.getByRole('alert')).toContainText('You need the "describe" permission on the cluster.');
  await page.waitForLoadState('networkidle');
  traffic.answers.length = 0;
  for (let polls = 0; polls < 3; polls++) await Promise.all([page.waitForResponse('**/whoami'), page.clock.fastForward(6_000)]);
  expect(traffic.answers.filter((it) => !it.startsWith('200'))).toEqual([]);

  await open(`topics/${TOPIC}?record=0:0&dialog=produce`);
  await submit(page).click();
  await expect(page.getByRole('alert')).toContainText(`You need the "write" permission on the topic ${TOPIC}.`);
});

test('the page of access shows who guesses passwords', async ({ page, open, guarded }) => {
  await addUser(guarded, 'gwen');
  await startSession(page, guarded.url, guarded.key);
  for (let guess = 0; guess < 10; guess++)
    await fetch(`${guarded.direct}/v1/security/whoami`, { headers: { Authorization: `Basic ${btoa(`gwen:${guess}`)}` } });
  await open('access');
  await expect(rows(page, 'Failed logins on this node').filter({ hasText: '127.0.0.1' })).toContainText('gwen');
});

test('the page of access lists, checks and revokes', async ({ page, open, guarded }) => {
  const key = await addUser(guarded, 'erik', [TOPIC]);
  await startSession(page, guarded.url, guarded.key);
  await open('access');
  await expect(rows(page, 'Users').filter({ hasText: 'User:erik' })).toContainText('Set');
  await expect(rows(page, 'Resource usage').filter({ hasText: 'User:erik' })).toContainText('token_bytes');
  await page.getByRole('link', { name: 'ACLs' }).click();
  await expect(rows(page, 'ACLs').filter({ hasText: 'User:erik' })).toContainText(`allow readtopic ${TOPIC}`);
  await field(page, 'Principal').fill('User:erik');
  for (const [topic, decision] of Object.entries({ [TOPIC]: /^Allowed/, [OTHER_TOPIC]: /^Denied/ })) {
    await field(page, 'Name').fill(topic);
    await button(page, 'Check').click();
    await expect(page.getByRole('status')).toHaveText(decision);
  }
  await page.getByRole('link', { name: 'Keys and tokens' }).click();
  const row = rows(page, 'Keys and tokens').filter({ hasText: 'User:erik' });
  await row.getByRole('button').click();
  await submit(page).click();
  await expect(row).toHaveCount(0);
  await expect(guarded.call('GET', '/v1/topics', undefined, { Authorization: `Bearer ${key}` })).rejects.toThrow('unauthenticated');
});

test('users, keys, tokens and ACLs are made, and the audit trail has that', { tag: '@quick' }, async ({ page, open, guarded }) => {
  const secret = async () => {
    await submit(page).click();
    const text = await page.getByRole('dialog').locator('pre').textContent();
    await button(page, 'Done').click();
    await expect(page.getByText(text!)).toHaveCount(0);
    return { Authorization: `Bearer ${text}` };
  };
  const write = (headers: object) => guarded.call('POST', '/v1/topics/shop.orders/records', { records: [{ value: 1 }] }, headers);
  await guarded.create('shop.orders');
  await startSession(page, guarded.url, guarded.key);
  await open('access');
  await button(page, 'Create a user').click();
  await field(page, 'Name').fill('admin');
  await expect(submit(page)).toBeDisabled();
  await field(page, 'Name').fill('shop');
  await field(page, 'Member of').fill('sales, eu');
  await submit(page).click();
  await choose(page, 'Manage shop', 'Change password');
  await field(page, 'Password').fill(PASSWORD);
  await submit(page).click();
  await expect(rows(page, 'Users').filter({ hasText: 'User:shop' })).toContainText(/(sales, eu|eu, sales)Set/);
  await choose(page, 'Manage shop', 'Create a key');
  const key = await secret();
  await expect(write(key)).rejects.toThrow('forbidden');

  await page.getByRole('link', { name: 'ACLs' }).click();
  const dialog = page.getByRole('dialog');
  await button(page, 'Grant a permission').click();
  await dialog.getByLabel('Principal').fill('shop');
  await field(page, 'Topic').fill('shop.*');
  await submit(page).click();
  await expect(dialog).toBeHidden();
  await write(key);
  await button(page, 'Grant a permission').click();
  await dialog.getByLabel('Principal').fill('Group:eu');
  await field(page, 'Permission').selectOption('single');
  await field(page, 'Effect').selectOption('deny');
  await dialog.getByLabel('Operation').selectOption('write');
  await dialog.getByLabel('Name').fill('*');
  await submit(page).click();
  await expect(dialog).toBeHidden();
  await expect(write(key)).rejects.toThrow('forbidden');
  await rows(page, 'ACLs').filter({ hasText: 'Group:eu' }).getByRole('button').click();
  await submit(page).click();
  await expect(dialog).toBeHidden();
  await write(key);

  await page.getByRole('link', { name: 'Keys and tokens' }).click();
  await button(page, 'Create a token').click();
  await field(page, 'Only read this topic').fill('shop.orders');
  const token = await secret();
  await guarded.call('GET', '/v1/topics/shop.orders/export.ndjson', undefined, token);
  await expect(write(token)).rejects.toThrow('forbidden');

  await page.getByRole('link', { name: 'Users' }).click();
  await choose(page, 'Manage shop', 'Delete the user');
  await field(page, /To confirm/).fill('shop');
  await submit(page).click();
  await page.getByRole('link', { name: 'Audit trail' }).click();
  await expect(rows(page, 'Audit trail').first()).toContainText(/User:admin.*deleteUser.*users\/shop.*ok/);
  await expect(write(key)).rejects.toThrow('unauthenticated');
  await guarded.call('DELETE', '/v1/topics/shop.orders');
});

test('an OpenID provider signs in, and a node without passwords offers none', async ({ page }) => {
  const provider = await Provider.start();
  const site = await Site.open({ 'auth.required': 'true', ...provider.settings });
  await page.goto(`${site.url}/console/?state=forged&code=of-somebody-else`);
  await expect(page.getByRole('alert')).toContainText('was not started here');
  await expect(page.getByText('With a password')).toHaveCount(0);
  await expect(field(page, 'Token')).toBeVisible();

  await page.goto(`${site.url}/console/groups?q=x`);
  await button(page, 'Sign in with corp').click();
  await expect(button(page, 'Signed in as User:corp/alice')).toBeVisible();
  await expect(page).toHaveURL(`${site.url}/console/groups?q=x`);
  await expect(page.getByRole('heading', { name: 'Groups' })).toBeVisible();
  expect(await page.evaluate(() => JSON.stringify(sessionStorage))).not.toContain('verifier');
  await page.goto('about:blank');
  await site.close();
  provider.close();
});

test('an open node has no sign-in', async ({ page }) => {
  const site = await Site.open();
  await page.goto(`${site.url}/console/access`);
  await expect(page.getByText('This node needs no credentials.')).toBeVisible();
  await expect(button(page, /Sign/)).toHaveCount(0);
  await page.goto('about:blank');
  await site.close();
});

for (const [appearance, options] of Object.entries(APPEARANCES)) {
  test.describe(appearance, () => {
    test.use(options);
    test('the views of accounts fit and are accessible', async ({ page, open, guarded }) => {
      const views = [
        ['sign-in', undefined, 'topics', 'form'],
        ['no-permission', await addUser(guarded, `a.long.name.for.${appearance}@example.org`, [TOPIC]), 'cluster', '[role=alert]'],
        ['access', guarded.key, 'access', 'section:nth-of-type(3) tbody'],
        ['grant', undefined, 'access/acls?dialog=add', '[role=dialog]'],
        ['audit', undefined, 'access/audit', 'tbody'],
      ] as const;
      for (const [name, token, view, loaded] of views) {
        if (token) await startSession(page, guarded.url, token);
        await open(view);
        await page.locator(loaded).waitFor();
        await checkAppearance(page, `${appearance}-${name}`);
      }
    });
  });
}
