// The live tail.

import { button, expect, field, rows, test } from './fixtures';

test('the tail pauses, resumes, skips, and goes on exactly after a kill', { tag: '@quick' }, async ({ page, open, site, expected }) => {
  expected.push(/502/, /WebSocket/, /503/);
  await site.create('ticks', 3);
  let written = 0;
  const write = (count: number) =>
    site.produce(
      'ticks',
      Array.from({ length: count }, () => ({ partition: written % 3, value: { n: written++ } })),
    );
  const counts = page.locator('.counts');
  await open('topics/ticks');
  await page.getByText('Live').click();
  await expect(page.getByRole('status').filter({ hasText: 'Live' })).toBeVisible();
  await write(5);
  await expect(rows(page, 'Records')).toHaveCount(5);

  await button(page, 'Pause').click();
  await write(7);
  await expect(counts).toHaveText('5 received. 7 waiting.');
  await expect(rows(page, 'Records')).toHaveCount(5);
  await button(page, 'Resume').click();
  await expect(counts).toHaveText('12 received.');
  await rows(page, 'Records').first().click();
  await write(30);
  await page.keyboard.press('Escape');
  await expect(counts).toHaveText('12 received. 30 waiting.');
  await button(page, 'Skip to now').click();
  await expect(counts).toHaveText('12 received. 30 skipped.');

  await site.stop();
  await expect(page.getByText('Reconnecting')).toBeVisible();
  await expect(page.getByText('The console keeps retrying.')).toBeVisible();
  await site.start();
  await write(3);
  await expect(counts).toHaveText('15 received. 30 skipped.');
  await expect(page.getByText('The console keeps retrying.')).toBeHidden();
  const shown = (await rows(page, 'Records').allTextContents()).map((row) => Number(/"n":(\d+)/.exec(row)![1]));
  expect(shown.sort((a, b) => a - b)).toEqual([...Array(12).keys(), 42, 43, 44]);

  await write(5_000);
  await expect(counts).toHaveText('5,015 received. 30 skipped. The list keeps the newest 1,000.');
  await field(page, 'Contains text').fill('77');
  await page.keyboard.press('Enter');
  await expect(page.getByText('Waiting for new records.')).toBeVisible();
  await expect(page.getByRole('status').filter({ hasText: 'Live' })).toBeVisible();
  await site.produce('ticks', [{ value: 76 }, { value: 77 }]);
  await expect(rows(page, 'Records')).toHaveText([/77$/]);
});
