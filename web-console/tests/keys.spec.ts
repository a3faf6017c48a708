// The Keys tab of a topic with a key index.

import { expect, test } from '@playwright/test';
import { APPEARANCES, checkAppearance } from './appearance';
import { button, field, rows, submit } from './fixtures';
import { Site } from './site';

let site: Site;
test.beforeAll(async () => void (site = await Site.open()));
test.afterAll(() => site.close());

test('keys are listed by prefix, followed live and deleted', { tag: '@quick' }, async ({ page }) => {
  await page.goto(`${site.url}/console/topics?dialog=create`);
  await field(page, 'Name').fill('chats');
  await field(page, 'Key index').selectOption('history');
  await submit(page).click();
  await page.getByRole('link', { name: 'Keys', exact: true }).click();
  await expect(page.getByText('No keys were found.')).toBeVisible();

  const others = Array.from({ length: 50 }, (_, number) => ({ key: `room/${number}`, text: 'other' }));
  await site.produce('chats', [{ key: '..', text: 'first' }, ...others, { key_base64: '+/8=', text: 'binary' }]);
  await page.reload();
  await button(page, 'Next page').click();
  await expect(rows(page, 'Keys')).toHaveText([/^room\/9/, /^base64 \+\/8=/]);
  await page.getByRole('link', { name: 'base64' }).click();
  await expect(rows(page, 'Records')).toHaveText([/binary$/]);

  await page.getByRole('link', { name: 'All keys' }).click();
  await field(page, 'Key prefix').fill('.');
  await expect(rows(page, 'Keys')).toHaveCount(1);
  await page.getByRole('link', { name: '..', exact: true }).click();
  await expect(rows(page, 'Records')).toHaveText([/first$/]);
  await site.produce('chats', [others[0], { key: '..', text: 'second' }]);
  await expect(rows(page, 'Records')).toHaveText([/second$/, /first$/]);

  await button(page, 'Delete the key').click();
  await expect(submit(page)).toBeDisabled();
  await field(page, /To confirm/).fill('..');
  await submit(page).click();
  await expect(rows(page, 'Records')).toHaveText([/Tombstone$/]);
  await expect(button(page, 'Delete the key')).toBeDisabled();

  // A small topic is indexed too quickly to observe.
  const json = { status: 503, code: 'index-building', detail: '', retryable: true };
  await page.route('**/v1/topics/chats/keys?*', (route) => route.fulfill({ status: 503, contentType: 'application/problem+json', json }));
  await page.goto(`${site.url}/console/topics/chats/keys`);
  await expect(page.getByText('The key index is being built.')).toBeVisible();

  await site.create('plain');
  await page.goto(`${site.url}/console/topics/plain/keys`);
  await expect(page.getByText('This topic has no key index.')).toBeVisible();
  await expect(page.getByRole('link', { name: 'Keys', exact: true })).toHaveCount(0);
});

test('a stream is followed live and deleted', async ({ page, request }) => {
  const url = `${site.url}/v1/stream/ann/answer`;
  const headers = { 'content-type': 'text/plain' };
  await request.put(url, { headers, data: 'first' });
  await page.goto(`${site.url}/console/topics/streams/keys`);
  await page.getByRole('link', { name: 'ann/answer', exact: true }).click();
  await request.post(url, { headers, data: 'second' });
  await expect(rows(page, 'Records').first()).toHaveText(/second$/);

  await button(page, 'Delete the key').click();
  await field(page, /To confirm/).fill('ann/answer');
  await submit(page).click();
  await expect(rows(page, 'Records')).toHaveText([/Tombstone$/]);
  expect((await request.head(url)).status()).toBe(404);
});

test('the views of keys fit and are accessible', async ({ browser }) => {
  await site.create('carts', 3, { 'key.index': 'lookup' });
  const event = (number: number) => ({ key: `cart/${number % 12}`, value: { item: `article-${number}`, count: 1 + (number % 3) } });
  await site.produce(
    'carts',
    Array.from({ length: 96 }, (_, number) => event(number)),
  );
  const views = {
    keys: ['topics/carts/keys', 'tbody tr'],
    key: ['topics/carts/keys?key=cart/7', '.records'],
    'delete-key': ['topics/carts/keys?key=cart/7&dialog=delete-key', '[role=dialog]'],
  } as const;

  for (const [appearance, options] of Object.entries(APPEARANCES)) {
    const page = await browser.newPage(options);
    for (const [name, [view, loaded]] of Object.entries(views)) {
      await page.goto(`${site.url}/console/${view}`);
      await page.locator(loaded).first().waitFor();
      await checkAppearance(page, `${appearance}-${name}`);
    }
    await page.close();
  }
});
