// Tests that apply to all pages: health, keyboard shortcuts, preferences and appearance.

import { execSync } from 'node:child_process';
import { readdirSync, readFileSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from '@playwright/test';
import { zh } from '../src/lib/zh';
import { button, expect, field, LONG_NAME, rows, section, test } from './fixtures';
import { checkAppearance, APPEARANCES } from './appearance';
import { Site } from './site';

/** Each view, and something that it has when it is loaded. */
const VIEWS = {
  home: ['', 'canvas'],
  topics: ['topics?sort=size', 'tbody tr'],
  create: ['topics?dialog=create', '[role=dialog]'],
  records: ['topics/flights?columns=carrier,origin,dest,dep_delay', '.records'],
  search: ['topics/flights?key=N14228&filter=value.dep_delay>0', '.records'],
  live: ['topics/orders?view=live', '.records'],
  record: ['topics/shapes?record=0:0', '.tree'],
  hex: ['topics/shapes?record=0:4&as=hex', '.hex'],
  produce: ['topics/shapes?record=0:0&dialog=produce', '[role=dialog]'],
  replay: ['topics/flights?dialog=replay-all', '[role=dialog]'],
  overview: ['topics/orders/overview', 'canvas'],
  configs: ['topics/shapes/configs', '.configs'],
  trim: ['topics/flights?dialog=trim', '[role=dialog] tbody'],
  long: [`topics/${LONG_NAME}?dialog=delete`, '[role=dialog] [role=alert]'],
  groups: ['groups', 'tbody tr'],
  group: ['groups/billing', 'canvas'],
  reset: ['groups/fraud-check?dialog=reset', '[role=dialog] tbody'],
  cluster: ['cluster', 'tbody tr'],
  defaults: ['cluster/configs', '.configs'],
  error: ['topics/none', '[role=alert]'],
  lost: ['no/such/page', 'h1'],
} as const;

for (const [appearance, options] of Object.entries(APPEARANCES)) {
  test.describe(appearance, () => {
    test.use(options);
    test('all views fit and are accessible', async ({ page, open, expected }) => {
      test.slow();
      expected.push(/404.*topics\/none/);
      for (const [name, [view, loaded]] of Object.entries(VIEWS)) {
        await open(view);
        await page.locator(loaded).first().waitFor();
        await checkAppearance(page, `${appearance}-${name}`);
      }
      await page.keyboard.press('Control+k');
      await page.getByRole('option').nth(10).waitFor();
      await checkAppearance(page, `${appearance}-palette`);
    });
  });
}

test('a new node is empty, and a damaged partition is shown with its advice', async ({ page }) => {
  const site = await Site.open();
  for (const [view, text] of [
    ['topics', 'There are no topics yet.'],
    ['groups', 'There are no groups yet.'],
    ['', 'Write the first record'],
    ['cluster', 'The cluster is healthy.'],
  ] as const) {
    await page.goto(`${site.url}/console/${view}`);
    await expect(page.getByText(text)).toBeVisible();
    await checkAppearance(page, `empty-${view}`);
  }
  await expect(rows(page, 'Nodes')).toContainText(/free of \d/);
  await expect(button(page, /Drain|Move replicas|Elect/)).toHaveCount(0);
  await page.route('**/v1/stats/topics*', () => {});
  await section(page, 'Topics').click();
  await expect(page.getByRole('status', { name: 'Loading' })).toBeVisible();
  await checkAppearance(page, 'empty-loading');
  await page.goto('about:blank');
  await page.unrouteAll();

  await site.create('damaged', 2);
  await site.produce('damaged', [{ partition: 1, text: 'x'.repeat(100) }]);
  await site.stop('SIGTERM');
  truncateSync(join(site.data, 'damaged-1', '00000000000000000000.log'), 20);
  await site.start();
  await page.goto(`${site.url}/console/topics`);
  await expect(rows(page, 'Topics')).toContainText(['Not writable']);
  await section(page, 'A partition is offline').click();
  await page.getByRole('link', { name: 'Show all faults' }).click();
  await expect(page.getByRole('alert')).toHaveText([/A partition is offline.*damaged · Partition 1.*Next step: .*repair/]);
  await checkAppearance(page, 'empty-fault');
  await page.goto('about:blank');
  await site.close();
});

test('the commands on an empty overview write the first record', async ({ page }) => {
  const site = await Site.open();
  await page.goto(`${site.direct}/console/`);
  await button(page, 'Copy the commands').click();
  await page.getByText('Copied').waitFor();
  execSync(await page.evaluate(() => navigator.clipboard.readText()), { stdio: 'ignore' });
  expect(await site.content('hello')).toEqual([expect.stringContaining('"world"')]);
  await expect(page.getByText('The topic hello was created.')).toBeVisible();
  await expect(page.getByText('Write the first record')).toBeHidden();

  await page.goto(`${site.url}/docs/`);
  await expect(page.locator('.opblock-summary-path').first()).toHaveText('/v1/topics/{topic}/records');
  await expect(page.locator('#first-record')).toContainText(`curl ${site.url}/v1/topics/hello/records`);
  await page.goto('about:blank');
  await site.close();
});

test('the overview names a stuck group, and keeps its time range', { tag: '@quick' }, async ({ page, open }) => {
  await open('');
  await expect(page.getByRole('alert').filter({ hasText: 'fraud-check' })).toContainText(
    /Stuck: no commits.*Next step: Check the consumers/,
  );
  await expect(rows(page, 'Groups that are furthest behind').first()).toContainText(/audit.*Stopped/);
  await page.getByText('5 min', { exact: true }).click();
  await expect(page).toHaveURL(/range=5$/);
});

test('the overview names one cause once', async ({ page, open }) => {
  const fault = (code: string) => ({ code, node_id: 1, detail: 'a detail', advice: 'an advice', since: 0 });
  const causes: [string[], RegExp][] = [
    [['disk-full'], /^The disk of node 1 is full.*4 partitions are under-replicated/],
    [['node-lease-expired', 'no-controller', 'node-unresponsive'], /^This node cannot reach a majority.*Node 1: a detail/],
  ];
  for (const [codes, text] of causes) {
    await page.route('**/v1/cluster', async (route) => {
      const health = { status: 'degraded', fault_count: codes.length, faults: codes.map(fault) };
      await route.fulfill({ json: { ...(await (await route.fetch()).json()), under_replicated_partitions: 4, health } });
    });
    await open('');
    // The disk of this machine may be nearly full.
    await expect(page.getByRole('alert').filter({ hasNotText: /^Group|nearly full/ })).toHaveText([text]);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  }
});

test('a config has its field beside its name, and the usual ones come first', async ({ page, open }) => {
  await open('topics/shapes/configs');
  const first = page.locator('.configs label').first();
  await expect(first).toHaveText('cleanup.policy');
  const [name, value] = [await first.boundingBox(), await page.getByLabel('cleanup.policy').boundingBox()];
  expect(value!.x).toBeGreaterThan(name!.x + name!.width);
});

test('the keyboard is enough', async ({ page, open, site }) => {
  const { keyboard } = page;
  /** Presses Tab until the element has the focus. */
  const tabTo = async (target: ReturnType<Page['locator']>) => {
    await target.waitFor();
    for (let presses = 0; presses < 40 && !(await target.evaluate((it) => it === document.activeElement)); presses++)
      await keyboard.press('Tab');
    await expect(target).toBeFocused();
  };
  const find = async (text: string) => {
    await keyboard.press('Control+k');
    await expect(page.getByRole('combobox', { name: /Find/ })).toBeFocused();
    await keyboard.type(text);
    await keyboard.press('Enter');
  };
  await open('cluster');
  await rows(page, 'Nodes').waitFor();
  await find('create a');
  await expect(field(page, 'Name')).toBeFocused();
  await keyboard.type('by-keys\n');
  await expect(page).toHaveTitle('by-keys · Tidegate');
  await find('fraud');
  await expect(page).toHaveTitle('fraud-check · Tidegate');
  for (let number = 0; number < 7; number++) await site.create(`a${number}.shapes`);
  await find('shapes');
  await field(page, 'Contains text').waitFor();
  await keyboard.press('/');
  await keyboard.type('second\n');
  await expect(rows(page, 'Records')).toHaveCount(1);
  await tabTo(button(page, 'Open offset 1 of partition 0'));
  await keyboard.press('Enter');
  await expect(page.getByRole('dialog')).toContainText('second line');
  await keyboard.press('Escape');
  await expect(button(page, 'Open offset 1 of partition 0')).toBeFocused();
  await keyboard.press('Shift+Tab');
  await keyboard.press('Space');
  await tabTo(button(page, 'Replay 1'));
  await keyboard.press('Enter');
  await expect(field(page, 'To the topic')).toBeFocused();
  await keyboard.type('by-keys\n');
  await expect.poll(() => site.content('by-keys')).toHaveLength(1);
  await expect(page.getByRole('dialog')).toBeHidden();
  await tabTo(button(page, 'Manage'));
  await keyboard.press('Enter');
  await expect(page.getByRole('menuitem').first()).toBeFocused();
  await keyboard.press('ArrowDown');
  await keyboard.press('Enter');
  await expect(field(page, 'New number of partitions')).toBeFocused();
});

test('language, colours and time zone are chosen and kept', async ({ page, open, site }) => {
  await site.create('noon');
  await site.produce('noon', [{ timestamp: Date.parse('2026-07-01T12:00:00Z'), value: 1 }]);
  await open('topics/noon');
  await expect(rows(page, 'Records')).toContainText(['2026-07-01 08:00:00.000']);
  await button(page, 'Preferences').click();
  await field(page, 'Time zone').selectOption('UTC');
  await expect(rows(page, 'Records')).toContainText(['2026-07-01 12:00:00.000']);
  await field(page, 'Time zone').selectOption('Asia/Shanghai');
  await field(page, 'Colours').selectOption('dark');
  await field(page, /Language/).selectOption('zh-CN');
  await expect(button(page, '写入记录')).toBeVisible();
  await page.reload();
  await expect(rows(page, '记录')).toContainText(['2026-07-01 20:00:00.000']);
  await expect(page.locator('html[lang=zh-CN][data-mantine-color-scheme=dark]')).toBeVisible();
  await button(page, '更多').click();
  await field(page, /^从/).fill('2026-07-01T20:00:01');
  await button(page, '搜索').click();
  await expect(page).toHaveURL(/from=2026-07-01T12%3A00%3A01/);
});

test('each translation is used, and has the placeholders of its text', { tag: '@quick' }, () => {
  const files = readdirSync('src', { recursive: true, encoding: 'utf8' }).filter((name) => /\.tsx?$/.test(name) && !name.endsWith('zh.ts'));
  const sources = files.map((name) => readFileSync(join('src', name), 'utf8')).join();
  const names = (text: string) => new Set(text.match(/\{\w+/g));
  for (const [english, chinese] of Object.entries(zh)) {
    expect(sources.includes(`'${english}'`) || sources.includes(`"${english}"`), english).toBe(true);
    expect(names(chinese), english).toEqual(names(english));
  }
});
