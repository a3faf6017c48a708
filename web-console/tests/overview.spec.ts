// The overview of a cluster in trouble.

import { join } from 'node:path';
import { button, expect, rows, test } from './fixtures';
import { checkAppearance, APPEARANCES } from './appearance';
import { Nodes } from './nodes';

let nodes: Nodes;
test.beforeAll(() => (nodes = new Nodes()).startAll());
test.afterAll(() => nodes.close());

async function createDeadLetters(count: number) {
  await nodes.call('PUT', '/v1/queues/mail', { topics: ['orders'] });
  await nodes.call('POST', '/v1/topics/orders/records', { records: Array.from({ length: count }, (_, order) => ({ value: { order } })) });
  for (let rejected = 0; rejected < count;) {
    const { records } = await nodes.call('POST', '/v1/queues/mail/receive', { max_records: 100, max_wait_ms: 5_000 });
    const reject = records.map(({ receipt }: { receipt: string }) => ({ receipt, error: 'no such address' }));
    if (reject.length > 0) await nodes.call('POST', '/v1/queues/mail/settle', { reject });
    rejected += reject.length;
  }
  await nodes.shows('/v1/queues/mail', { status: { dead: count } });
}

async function leaveTransactionOpen() {
  const { epoch } = await nodes.call('POST', '/v1/transactional-ids/importer');
  const begun = await nodes.call('POST', '/v1/transactions', { transactional_id: 'importer', epoch, timeout_ms: 600_000 });
  const produce = [{ topic: 'ledger', partition: 0, records: [{ text: 'never committed' }] }];
  await nodes.call('PUT', `/v1/transactions/${begun.transaction_id}/steps/0`, { produce });
}

test('the overview shows a dead node, a stuck group, a blocking transaction and dead letters at once', async ({ page, browser }) => {
  for (const topic of ['orders', 'ledger']) await nodes.create(topic, [[1, 2, 3]]);
  await createDeadLetters(400);
  await leaveTransactionOpen();
  await nodes.call('POST', '/v1/groups/billing/offsets/reset', { topics: ['orders'], at: 'earliest', dry_run: false });
  await nodes.kill(3);
  await nodes.shows('/v1/cluster', { nodes: [{ state: 'online' }, { state: 'online' }, { state: 'fenced' }] });
  // The member never polls. It joins again if the group's coordinator is still moving.
  const member = { topics: ['orders'], offset_reset: 'earliest', session_timeout_ms: 1_800_000, max_poll_interval_ms: 1_800_000 };
  await expect(() => nodes.call('PUT', '/v1/groups/billing/members/worker-1', member)).toPass();

  const overview = `${nodes.url}/console/`;
  const troubles = [/^Node 3 is down/, /^Group billing · Stuck/, /^Transaction importer · Blocks ledger/, /^Queue mail · 400 dead letters/];
  await page.goto(overview);
  // The disk of this machine may be nearly full.
  const alerts = page.getByRole('alert').filter({ hasNotText: 'nearly full' });
  // A group is stuck only after 30 seconds.
  await expect(alerts).toHaveText(troubles, { timeout: 90_000 });
  for (const [appearance, options] of Object.entries(APPEARANCES)) {
    const other = await browser.newPage(options);
    await other.goto(overview);
    for (const name of ['billing', 'importer', 'mail']) await other.getByRole('alert').filter({ hasText: name }).waitFor();
    await other.locator('canvas').first().waitFor();
    await checkAppearance(other, `${appearance}-troubles`);
    if (process.env.SCREENSHOTS)
      await other.screenshot({ path: join(process.env.SCREENSHOTS, `${appearance}-troubles-full.png`), fullPage: true });
    await other.close();
  }

  const fixes = {
    'Replace the node': page.getByRole('dialog'),
    'Open the group': page.getByRole('heading', { name: 'billing' }),
    'Open the transaction': button(page, 'Abort'),
    'Show the dead letters': rows(page, 'Records').filter({ hasText: 'no such address' }).first(),
  };
  for (const [name, fix] of Object.entries(fixes)) {
    await page.goto(overview);
    // An alert that appears later moves the links below it.
    await expect(alerts).toHaveText(troubles);
    await page.getByRole('link', { name }).click();
    await expect(fix).toBeVisible();
  }

  // The charts have the samples from before the page was opened.
  const [response] = await Promise.all([page.waitForResponse('**/v1/stats/queues/mail'), page.reload()]);
  await expect(page.locator('canvas')).toHaveCount(2, { timeout: 4_000 });
  expect((await response.json()).samples.length).toBeGreaterThan(4);
});

test('the overview warns of a queue whose coordinator does not respond, unless the queue is new', async ({ page }) => {
  await page.route(/\/v1\/queues\?/, (route) => {
    const items = [
      { name: 'old', topics: [], created_at: 0 },
      { name: 'new', topics: [], created_at: Date.now() },
    ];
    return route.fulfill({ json: { items } });
  });
  await page.goto(`${nodes.url}/console/`);
  const alerts = page.getByRole('alert').filter({ hasText: '· No response' });
  await expect(alerts).toHaveText([/^Queue old · No response/]);
  await expect(alerts.getByRole('link', { name: 'Open the queue' })).toHaveAttribute('href', /\/queues\/old$/);
});
