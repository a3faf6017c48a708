// A cluster of three nodes: moves, leaders, and a node that fails.

import { randomBytes } from 'node:crypto';
import type { Page } from '@playwright/test';
import { button, choose, expect, field, rows, section, submit, test } from './fixtures';
import { checkAppearance, APPEARANCES } from './appearance';
import { Nodes } from './nodes';

let nodes: Nodes;
test.beforeAll(() => void (nodes = new Nodes()));
test.beforeEach(() => nodes.startAll());
test.afterAll(() => nodes.close());

const open = (page: Page, view: string) => page.goto(`${nodes.url}/console/${view}`);
const cells = (page: Page, table: string, column: number) => rows(page, table).locator(`td:nth-child(${column})`);
const leaders = (page: Page) => cells(page, 'Partitions', 3);
const replicas = (page: Page) => cells(page, 'Partitions', 4).first().locator('.mantine-Badge-root');
/** Records that a throttle of 1 KiB per second cannot copy during a test. */
const megabytes = () => Array.from({ length: 12 }, () => randomBytes(600_000).toString('base64'));

test('a throttled move is seen running, and is cancelled', { tag: '@quick' }, async ({ page }) => {
  await nodes.create('slow', [[1, 2]]);
  await nodes.produce('slow', megabytes());
  await open(page, 'topics/slow/overview');
  await choose(page, 'Manage partition 0', 'Move replicas');
  await field(page, 'Node 2').uncheck();
  await expect(page.getByRole('alert')).toContainText('survives fewer failures');
  await field(page, 'Node 3').check();
  await expect(rows(page, 'Plan').locator('td')).toHaveText(['0', '1, 2', '1, 3', /MiB/]);
  await field(page, 'Throttle').fill('10');
  await expect(submit(page)).toBeDisabled();
  await field(page, 'Throttle').fill('1 KiB');
  await submit(page).click();
  await expect(replicas(page)).toHaveText(['1', '2: being removed', '3: being added']);
  await expect(rows(page, 'Moves')).toContainText([/0 of 1 moved.*slow-0 1, 2 → 1, 3 waiting for nodes: 3.*1 KiB\/s.*Running/]);
  await button(page, /Cancel move/).click();
  await expect(replicas(page)).toHaveText(['1', '2']);
  await section(page, 'Cluster').click();
  await expect(rows(page, 'Moves').first()).toContainText(/1 KiB\/s.*Cancelled/);
});

test('a topic moves off a node, and gets more replicas', async ({ page, expected }) => {
  // The node refuses the plan with three replicas on two nodes.
  expected.push(/422.*reassignments\/plan/);
  await nodes.create('raised', [[3], [3]]);
  await nodes.produce('raised', ['kept']);
  await open(page, 'topics/raised/overview');
  await button(page, 'Move replicas').click();
  await field(page, 'Node 3').uncheck();
  await expect(cells(page, 'Plan', 3)).toHaveText(['1', '2']);
  await field(page, 'Replicas').selectOption('3');
  await expect(page.getByRole('alert')).toContainText('Choose more nodes');
  await expect(submit(page)).toBeDisabled();
  await field(page, 'Replicas').selectOption('2');
  await expect(cells(page, 'Plan', 3)).toHaveText(['2, 1', '1, 2']);
  await submit(page).click();
  await expect(cells(page, 'Partitions', 4)).toHaveText(['21', '12']);
  await nodes.shows('/v1/topics/raised', { replication_factor: 2, partitions: [{ latest_offset: 1 }, {}] });
  await section(page, 'Cluster').click();
  await expect(rows(page, 'Moves').first()).toContainText(/2 partitions.*Completed/);
  await button(page, 'Move replicas').click();
  await field(page, 'Replicas').selectOption('3');
  await expect(rows(page, 'Plan').filter({ hasText: 'raised-' })).toHaveCount(2);
});

test('leadership is transferred, drained, and given back', async ({ page }) => {
  await nodes.create('led', [[1, 2, 3]]);
  await open(page, 'topics/led/overview');
  await choose(page, 'Manage partition 0', 'Transfer leadership');
  await field(page, 'Leader').selectOption('3');
  await checkAppearance(page, 'light-transfer');
  await submit(page).click();
  await expect(leaders(page)).toHaveText(['3']);
  await expect(replicas(page)).toHaveText(['3', '1', '2']);

  await section(page, 'Cluster').click();
  const third = rows(page, 'Nodes').nth(2);
  await third.getByRole('button', { name: 'Drain' }).click();
  await submit(page).click();
  await expect(third).toContainText('Drained');
  await nodes.shows('/v1/topics/led', { partitions: [{ leader: 1 }] });
  await button(page, 'Undrain').click();
  await submit(page).click();
  await expect(third).toContainText('Online');
  await button(page, 'Elect preferred leaders').click();
  await submit(page).click();
  await expect(page.getByText(/New leaders: [1-9]/)).toBeVisible();
  await nodes.shows('/v1/topics/led', { partitions: [{ leader: 3 }] });
});

test('the replica of a killed node is out of sync until the node is back', async ({ page }) => {
  await nodes.create('walk', [[3, 1, 2]]);
  await nodes.produce('walk', ['before']);
  await nodes.kill(3);
  await nodes.shows('/v1/topics/walk', { partitions: [{ leader: 1 }] });
  await nodes.produce('walk', ['after']);
  await open(page, 'topics?q=walk');
  await expect(rows(page, 'Topics')).toContainText(['Under-replicated']);
  await page.getByRole('banner').getByText('Node 3 is down').click();
  await expect(page.getByRole('alert').first()).toContainText(/Node 3 is down.*under-replicated.*Next step: .*restart it/);
  await expect(page.getByText('Node 3 went down.')).toBeVisible();
  await section(page, 'Cluster').click();
  await expect(cells(page, 'Nodes', 2)).toHaveText(['Online', 'Online', 'Down']);
  await open(page, 'topics/walk/overview');
  await expect(replicas(page)).toHaveText(['3: out of sync', '1', '2']);
  await expect(leaders(page)).toHaveText(['1']);
  await choose(page, 'Manage partition 0', 'Transfer leadership');
  await expect(page.getByRole('alert')).toContainText('needs all replicas in sync');
  await page.keyboard.press('Escape');
  nodes.start(3);
  await expect(replicas(page)).toHaveText(['3', '1', '2']);
});

test('a node without its data is replaced', async ({ page, expected }) => {
  expected.push(/409.*replace/);
  await nodes.create('kept', [[1, 2, 3]]);
  await nodes.produce('kept', ['before']);
  await nodes.wipe(3);
  await open(page, '');
  await page.getByRole('link', { name: 'Replace the node' }).click();
  await submit(page).click();
  await expect(page.getByRole('dialog')).toContainText('start node 3 first');
  nodes.start(3);
  await expect(async () => {
    if (await submit(page).isVisible()) await submit(page).click({ timeout: 1_000 });
    await expect(page.getByRole('dialog')).toBeHidden({ timeout: 1_000 });
  }).toPass();
  await expect(section(page, 'Cluster healthy')).toBeVisible();
});

/** Each view, and something that it has when it is loaded. */
const VIEWS = {
  down: ['', '.cards [role=progressbar]'],
  nodes: ['cluster', 'td [role=progressbar][aria-valuenow="0"]'],
  replicas: ['topics/seen/overview', 'td [role=progressbar]'],
  spread: ['topics/stale/overview?dialog=spread', '[role=dialog] tbody'],
  unclean: ['topics/stale/overview?dialog=unclean-0', '[role=dialog] [role=alert]'],
} as const;

test('the views of a damaged cluster fit and are accessible, and an unclean election needs a confirmation', async ({ page, browser }) => {
  await nodes.create('seen', [
    [1, 2],
    [2, 1],
  ]);
  await nodes.produce('seen', megabytes());
  const partitions = [{ topic: 'seen', partition: 0, replicas: [1, 3] }];
  await nodes.call('POST', '/v1/reassignments', { partitions, throttle_bytes_per_second: 1_024 });
  // Node 3 returns without the last record, and node 2 stays away.
  await nodes.create('stale', [[2, 3]], { 'min.insync.replicas': '1' });
  await nodes.kill(3);
  await nodes.shows('/v1/topics/stale', { partitions: [{ in_sync_replicas: [2] }] });
  await nodes.produce('stale', ['lost']);
  await nodes.kill(2);
  nodes.start(3);
  await nodes.shows('/v1/cluster', { nodes: [{ state: 'online' }, { state: 'fenced' }, { state: 'online' }] });

  // Only the language needs a page of its own.
  const [chinese, wide] = [await browser.newPage(APPEARANCES.chinese), page.viewportSize()!];
  for (const [name, [view, loaded]] of Object.entries(VIEWS)) {
    const check = async (page: Page, appearance: string) => {
      await page.locator(loaded).first().scrollIntoViewIfNeeded();
      await checkAppearance(page, `${appearance}-${name}`);
    };
    await Promise.all([open(page, view), open(chinese, view)]);
    await Promise.all([check(page, 'light'), check(chinese, 'chinese')]);
    await page.emulateMedia(APPEARANCES.dark);
    await page.locator('html[data-mantine-color-scheme=dark]').waitFor();
    await check(page, 'dark');
    await page.emulateMedia({ colorScheme: 'light' });
    await page.setViewportSize(APPEARANCES.narrow.viewport);
    await expect(page.locator('th', { hasText: /% of size|Disk/ })).toHaveCount(0);
    await check(page, 'narrow');
    await page.setViewportSize(wide);
  }
  await chinese.close();

  await open(page, 'topics/stale/overview');
  await choose(page, 'Manage', 'Delete the topic');
  await expect(page.getByRole('dialog')).toContainText('an unknown number of records');
  await page.keyboard.press('Escape');
  await choose(page, 'Manage partition 0', 'Unclean election');
  await expect(page.getByRole('dialog')).toContainText('records can be lost');
  await expect(submit(page)).toBeDisabled();
  await field(page, /To confirm/).fill('stale');
  await submit(page).click();
  await expect(leaders(page)).toHaveText(['3']);
});
