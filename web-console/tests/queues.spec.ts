// Queues, their stuck keys, their jobs and their dead letters.

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, type Page, test } from '@playwright/test';
import { addUser, startSession } from './accounts';
import { button, field, rows, submit } from './fixtures';
import { checkAppearance, APPEARANCES } from './appearance';
import { Site } from './site';

let site: Site;
test.beforeAll(async () => void (site = await Site.open()));
test.afterAll(() => site.close());

const listed = (page: Page) => page.getByRole('table', { name: 'Records', exact: true }).locator('tbody tr');

/** Gives a queue that orders `topic` by key a stuck key and two dead letters. */
async function createFailingQueue(site: Site, queue: string, topic: string) {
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

  await createFailingQueue(site, 'mail', 'orders');
  await page.reload();
  await expect(rows(page, 'Keys with the most records')).toHaveText([/ann.*the mail server is busy13$/]);
  await expect(listed(page)).toHaveText([/eve.*\d{4}-\d\d-\d\d \d\d:\d\d:\d\dno such address/, /bob/]);
  await button(page, 'Discard').last().click();
  await expect(listed(page)).toHaveText([/eve/]);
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

test('dead letters are listed from the newest, in pages, and are searched', { tag: '@quick' }, async ({ page }) => {
  await site.create('parcels', 1);
  await site.call('PUT', '/v1/queues/labels', { topics: ['parcels'] });
  await site.produce(
    'parcels',
    Array.from({ length: 52 }, (_, number) => ({ key: `parcel-${number}.`, value: {} })),
  );
  await expect.poll(async () => (await site.call('GET', '/v1/queues/labels')).status).toMatchObject({ ready: 52 });
  const { records } = await site.call('POST', '/v1/queues/labels/receive', { max_records: 52 });
  await site.call('POST', '/v1/queues/labels/settle', { reject: records.map(({ receipt }: { receipt: string }) => ({ receipt })) });
  await expect.poll(async () => (await site.call('GET', '/v1/queues/labels')).status.dead).toBe(52);

  await page.goto(`${site.url}/console/`);
  await page.getByRole('alert').filter({ hasText: 'Queue labels · 52 dead letters' }).getByRole('link').click();
  await expect(listed(page).first()).toContainText('parcel-51.');
  await button(page, 'Next page').click();
  await expect(listed(page)).toContainText(['parcel-1.', 'parcel-0.']);
  await expect(button(page, 'Next page')).toBeDisabled();
  await button(page, 'Previous page').click();
  await expect(listed(page)).toHaveCount(50);

  // A search starts at the newest dead letter, whichever page was open.
  await button(page, 'Next page').click();
  await field(page, 'Search keys, values and errors').fill('parcel-37.');
  await expect(listed(page)).toHaveText([/parcel-37\./]);
  await expect(button(page, 'Discard all')).toBeHidden();
});

test('a job is made due, cancelled and resent, and failed jobs are retried and dead-lettered', { tag: '@quick' }, async ({ page }) => {
  const fail = async () => {
    const { records } = await site.call('POST', '/v1/queues/resize/receive', { max_wait_ms: 10_000 });
    await site.call('POST', '/v1/queues/resize/settle', { nack: [{ receipt: records[0].receipt, error: 'busy', delay_ms: 3_600_000 }] });
  };
  await site.create('photos', 1);
  await site.call('PUT', '/v1/queues/resize', { topics: ['photos'] });
  await site.produce('photos', [{ value: 1 }]);
  await fail();

  await page.goto(`${site.url}/console/queues/resize`);
  await button(page, 'Look up a job').click();
  await field(page, 'Id or position').fill('photos-0@0');
  await submit(page).click();
  await expect(rows(page, 'Job')).toContainText(['Delayed', 'busy']);
  for (const [action, state] of Object.entries({ 'Make due now': 'Ready', 'Cancel the job': 'Finished' })) {
    await button(page, action).click();
    await expect(rows(page, 'Job').first()).toContainText(state);
  }
  await expect(page.locator('.stats')).toContainText('Cancelled1');
  await Promise.all([page.waitForResponse('**/resend'), button(page, 'Resend').click()]);

  for (const [action, result] of Object.entries({ 'Retry failed jobs': 'Retried: 1.', 'Dead-letter failed jobs': 'Dead-lettered: 1.' })) {
    await fail();
    await page.goto(`${site.url}/console/queues/resize`);
    await button(page, action).click();
    await submit(page).click();
    await expect(page.getByText(result)).toBeVisible();
  }
  await expect.poll(async () => (await site.call('GET', '/v1/queues/resize')).status.dead).toBe(1);
});

test('the overview leads to a disabled endpoint, whose header values stay secret', async ({ page }) => {
  const endpoint = createServer((request, response) => (request.resume(), response.writeHead(410).end()));
  await once(endpoint.listen(0, '127.0.0.1').unref(), 'listening');
  const url = `http://127.0.0.1:${(endpoint.address() as AddressInfo).port}/`;
  const push = { url, headers: { 'X-Api-Key': 'hunter2' }, attempts_topic: 'partner.attempts' };
  await site.create('events', 1);
  await site.call('PUT', '/v1/queues/partner', { topics: ['events'], push });
  await site.produce('events', [{ value: 1 }]);

  await page.goto(`${site.url}/console/`);
  await page.getByRole('alert').filter({ hasText: 'Queue partner · Disabled' }).getByRole('link').click();
  await expect(button(page, 'Resume')).toBeVisible();
  await expect(rows(page, 'Settings')).toContainText(['x-api-key', 'partner.attempts']);
  expect(await page.content()).not.toContain('hunter2');
  endpoint.close();
});

test('a user who may not describe the cluster sees the dead letters of only their own queue in the overview', async ({ page }) => {
  const guarded = await Site.open({ 'auth.required': 'true' });
  for (const name of ['own', 'other']) {
    await guarded.create(`${name}.jobs`);
    await guarded.call('PUT', `/v1/queues/${name}`, { topics: [`${name}.jobs`], order: 'key' });
    await createFailingQueue(guarded, name, `${name}.jobs`);
  }
  const key = await addUser(guarded, 'ann');
  await guarded.call('PATCH', '/v1/security/acls', {
    add: [{ principal: 'User:ann', operation: 'describe', resource_type: 'group', name: 'own' }],
  });

  await startSession(page, guarded.url, key);
  await page.goto(`${guarded.url}/console/`);
  await expect(page.getByText('This page shows only the groups')).toBeVisible();
  await expect(page.getByRole('alert')).toHaveText([/^Queue own · 2 dead letters/]);
  await page.goto('about:blank');
  await guarded.close();
});

test('the views of queues fit and are accessible', async ({ browser }) => {
  await site.create('invoices', 1);
  await site.call('PUT', '/v1/queues/reminders', { topics: ['invoices'], order: 'key' });
  await site.call('PUT', '/v1/queues/hooks', { topics: ['invoices'], push: { url: 'http://127.0.0.1:9/hooks' } });
  await createFailingQueue(site, 'reminders', 'invoices');
  const views = {
    queues: ['queues', 'tbody tr'],
    queue: ['queues/reminders', 'tbody button'],
    job: ['queues/reminders?dialog=job&job=invoices-0@0', '[role=dialog] tbody'],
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
