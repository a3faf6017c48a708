// Open transactions, and the records of a topic that has them.

import { expect, test } from '@playwright/test';
import { button, field, rows, submit } from './fixtures';
import { checkAppearance, APPEARANCES } from './appearance';
import { Site } from './site';

let site: Site;
test.beforeAll(async () => void (site = await Site.open()));
test.afterAll(() => site.close());

const step = (topic: string, text: string) => ({ produce: [{ topic, partition: 0, records: [{ text }] }] });

/** Creates a topic with a committed record, its marker, an open record, and a plain one. Returns the open id. */
async function holdUp(topic: string): Promise<string> {
  await site.create(topic, 2);
  await site.call('POST', '/v1/transactions/execute', step(topic, 'committed'));

  const transactional_id = `${topic}-importer`;
  const { epoch } = await site.call('POST', `/v1/transactional-ids/${transactional_id}`);
  const begun = await site.call('POST', '/v1/transactions', { transactional_id, epoch, timeout_ms: 600_000 });
  await site.call('PUT', `/v1/transactions/${begun.transaction_id}/steps/0`, step(topic, 'never'));
  await site.produce(topic, [{ partition: 0, text: 'plain' }]);
  return begun.transaction_id;
}

test('a topic leads to its open transaction, and the abort frees its readers', { tag: '@quick' }, async ({ page, context }) => {
  const id = await holdUp('ledger');
  const tail = await context.newPage();
  await tail.goto(`${site.url}/console/topics/ledger?view=live`);
  await expect(tail.getByRole('status').filter({ hasText: 'Live' })).toBeVisible();

  await page.goto(`${site.url}/console/topics/ledger?dialog=trim`);
  await field(page, 'Delete').selectOption('offset');
  await page.getByRole('dialog').getByLabel('Offset', { exact: true }).fill('4');
  await expect(submit(page)).toContainText('2');
  await button(page, 'Cancel').click();
  await expect(rows(page, 'Records')).toHaveText([/committed$/]);
  await expect(page.getByText('2 partitions · 4 offsets')).toBeVisible();

  await page.getByRole('link', { name: 'Blocked at offset 2 by transaction ledger-importer' }).click();
  await expect(rows(page, 'Transactions')).toContainText([id]);
  await button(page, 'Abort').click();
  await submit(page).click();
  await expect(page.getByText('No open transaction matches.')).toBeVisible();
  await expect(rows(tail, 'Records')).toHaveText([/plain$/]);
  await expect(tail.locator('.counts')).toHaveText('1 received.');

  await page.goto(`${site.url}/console/topics/ledger?record=0:2`);
  await expect(page.getByRole('dialog')).toContainText('There is no record at this offset.');
  await page.keyboard.press('Escape');
  await expect(rows(page, 'Records')).toHaveText([/plain$/, /committed$/]);
  await expect(page.getByText('2 records', { exact: true })).toBeVisible();
});

test('the views of transactions fit and are accessible', async ({ browser }) => {
  const id = await holdUp('invoices');
  const views = {
    transactions: ['transactions', 'tbody tr'],
    abort: [`transactions?dialog=abort-${id}`, '[role=dialog] tbody'],
    waits: ['topics/invoices/overview', `tbody a[title="${id}"]`],
  } as const;

  for (const [appearance, options] of Object.entries(APPEARANCES)) {
    const page = await browser.newPage(options);
    for (const [name, [view, loaded]] of Object.entries(views)) {
      await page.goto(`${site.url}/console/${view}`);
      await page.locator(loaded).first().scrollIntoViewIfNeeded();
      await checkAppearance(page, `${appearance}-${name}`);
    }
    await page.close();
  }
});
