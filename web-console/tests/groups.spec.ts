// Consumer groups.

import { button, expect, field, LONG_NAME, rows, submit, test } from './fixtures';

test('the list says which groups are behind, and why', async ({ page, open }) => {
  await open('groups');
  const trends = {
    audit: 'Stopped: no members',
    billing: /Caught up in \d/,
    'fraud-check': 'Stuck: no commits',
    mailer: 'Falling behind',
    'shop-indexer-3': 'Caught up',
  };
  await expect(rows(page, 'Groups').first()).toContainText('audit');
  for (const [group, trend] of Object.entries(trends)) {
    await expect(rows(page, 'Groups').filter({ has: page.getByRole('link', { name: group, exact: true }) })).toContainText(trend, {
      timeout: 90_000,
    });
  }
  await page.getByRole('link', { name: 'billing', exact: true }).click();
  await expect(rows(page, 'Members')).toHaveText([/^worker-1 billing-serviceflights: 0–1/, /^worker-2 billing-serviceflights: 2–3/]);
  await button(page, 'Reset offsets').click();
  await expect(rows(page, 'Plan')).toHaveCount(4);
  await expect(page.getByText('The group has 2 members.')).toBeVisible();
  await expect(submit(page)).toBeDisabled();

  await open('groups/fraud-check');
  const next = rows(page, 'Partitions').first().getByRole('link').last();
  const offset = await next.textContent();
  await next.click();
  await expect(rows(page, 'Records').first()).toHaveText(new RegExp(`^0${offset}`));
  await open('groups?q=团队');
  await page.getByRole('link', { name: '团队' }).click();
  await page.reload();
  await expect(page.getByRole('heading', { level: 1 })).toHaveText(`团队/${LONG_NAME}`);
  await expect(rows(page, 'Partitions')).toHaveCount(2);
});

test('a group moves back by a time in each partition, however far each is behind', async ({ page, open, site }) => {
  await site.create('uneven', 2);
  await site.produce(
    'uneven',
    Array.from({ length: 400 }, (_, n) => ({ partition: n % 2, timestamp: 1e12 + (n >> 1) * 420_000, value: n })),
  );
  await site.call('PUT', '/v1/groups/uneven/offsets', {
    offsets: [20, 200].map((next_offset, partition) => ({ topic: 'uneven', partition, next_offset })),
  });
  await open('groups/uneven?dialog=reset');
  await expect(rows(page, 'Plan')).toHaveText(['uneven02011-9', 'uneven1200191-9']);
  await open('topics/__consumer_offsets?text=uneven');
  await expect(rows(page, 'Records').first()).toContainText(
    '{"kind":"offset","group":"uneven","topic":"uneven","partition":1,"next_offset":200}',
  );
});

test(
  'offsets are reset by a plan, the reset is undone, and the group is deleted',
  { tag: '@quick' },
  async ({ page, open, site, expected }) => {
    expected.push(/409/, /404.*groups\/clock/);
    await site.create('minutes', 1);
    await site.produce(
      'minutes',
      Array.from({ length: 200 }, (_, n) => ({ timestamp: Date.now() - (200 - n) * 420_000, value: n })),
    );
    const commit = (next_offset: number) =>
      site.call('PUT', '/v1/groups/clock/offsets', { offsets: [{ topic: 'minutes', partition: 0, next_offset }] });
    const committed = async () => (await site.call('GET', '/v1/groups/clock/offsets')).offsets[0].next_offset;
    await commit(100);
    await site.call('POST', '/v1/groups/watch/offsets/reset', { topics: ['minutes'], offset: 7, dry_run: false });
    await open('groups/clock');
    await button(page, 'Reset offsets').click();
    for (const [mode, number, plan] of [
      ['ago', '', '192+92'],
      ['earliest', '', '0-100'],
      ['latest', '', '200+100'],
      ['shift', '-7', '93-7'],
      ['offset', '120', '120+20'],
      ['copy', 'watch', '7-93'],
      ['back', '', '91-9'],
    ] as const) {
      await field(page, 'Move').selectOption(mode);
      if (number) await field(page, /^(Offset|Group|Records \(.*)$/).fill(number);
      await expect(rows(page, 'Plan')).toHaveText([`minutes0100${plan}`]);
    }
    await commit(101);
    await submit(page).click();
    await expect(page.getByRole('alert')).toContainText('offset-changed');
    await expect(rows(page, 'Plan')).toHaveText(['minutes010192-9']);
    await submit(page).click();
    await expect(page.getByText('The offsets were reset.')).toBeVisible();
    expect(await committed()).toBe(92);
    await button(page, 'Undo').click();
    await expect.poll(committed).toBe(101);

    await button(page, 'Delete').click();
    await field(page, 'Topic').selectOption('minutes');
    await field(page, /To confirm/).fill('clock');
    await submit(page).click();
    await expect(page.getByText('The offsets were deleted.')).toBeVisible();
    await expect(page.getByRole('dialog')).toBeHidden();
    expect((await site.call('GET', '/v1/groups/clock/offsets')).offsets).toEqual([]);

    await button(page, 'Delete').click();
    await field(page, /To confirm/).fill('clock');
    await submit(page).click();
    await expect(page.getByText('clock was deleted.')).toBeVisible();
    await expect(site.call('GET', '/v1/groups/clock')).rejects.toThrow('group-not-found');
  },
);
