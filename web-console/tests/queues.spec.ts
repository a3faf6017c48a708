// Queues, their stuck keys and their dead letters.

import { expect, test } from '@playwright/test';
import { button, field, rows, submit } from './fixtures';
import { checkAppearance, APPEARANCES } from './appearance';
import { Site } from './site';

let site: Site;
test.beforeAll(async () => void (site = await Site.open()));
test.afterAll(() => site.close());

/** Gives a queue that orders `topic` by key a stuck key and two dead letters. */
async function createFailingQueue(queue: string, topic: string) {
  await site.produce(
    topic,
    ['ann', 'bob', 'eve', 'ann', 'ann'].map((key, order) => ({ key, value: { order, to: `${key}@example.org` } })),
  );
  const { records } = await site.call('POST', `/v1/queues/${queue}/receive`, { max_records: 3 });
  const [stuck, ...bad] = records.map(({ receipt }: { receipt: string }) => receipt);
  await site.call('POST', `/v1/queues/${queue}/settle`, {
    nack: [{ receipt: stuck, error: 'the mail server is busy', delay_ms: 3_600_000 }],
    reject: bad.map((receipt: string) => ({ receipt, error: 'no such address' })),
  });
  await expect.poll(async () => (await site.call('GET', `/v1/queues/${queue}`)).status.dead).toBe(2);
}

test('a queue is created, its dead letters are chosen, and it is paused and deleted', { tag: '@quick' }, async ({ page }) => {
  await site.create('orders', 1);
  await page.goto(`${site.url}/console/queues`);
  await button(page, 'Create a queue').click();
  await field(page, 'Name').fill('mail');
  await page.getByRole('dialog').getByLabel('Topics').fill('orders');
  await field(page, 'Order').selectOption('key');
  await submit(page).click();
  await expect(page.getByRole('heading', { name: 'mail' })).toBeVisible();

  await createFailingQueue('mail', 'orders');
  await page.reload();
  await expect(rows(page, 'Keys with the most records')).toHaveText([/ann.*the mail server is busy13$/]);
  const letters = page.getByRole('table', { name: 'Records', exact: true }).locator('tbody tr');
  await expect(letters).toHaveText([/bob.*no such address/, /eve/]);
  await button(page, 'Discard').first().click();
  await expect(letters).toHaveText([/eve/]);
  await button(page, 'Redrive all').click();
  await submit(page).click();
  await expect(page.getByText('Redriven: 1.')).toBeVisible();
  expect((await site.call('POST', '/v1/queues/mail/receive', {})).records[0].key).toBe('eve');

  await button(page, 'Pause').click();
  await expect(button(page, 'Resume')).toBeVisible();
  await button(page, 'Delete').click();
  await page.getByRole('dialog').getByRole('textbox').fill('mail');
  await submit(page).click();
  await expect(page.getByText('There are no queues that you are allowed to see.')).toBeVisible();
});

test('the views of queues fit and are accessible', async ({ browser }) => {
  await site.create('invoices', 1);
  await site.call('PUT', '/v1/queues/reminders', { topics: ['invoices'], order: 'key' });
  await site.call('PUT', '/v1/queues/hooks', { topics: ['invoices'], push: { url: 'http://127.0.0.1:9/hooks' } });
  await createFailingQueue('reminders', 'invoices');
  const views = {
    queues: ['queues', 'tbody tr'],
    queue: ['queues/reminders', 'tbody button'],
    pushes: ['queues/hooks', 'table[aria-label=Pushes], table[aria-label=推送]'],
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
