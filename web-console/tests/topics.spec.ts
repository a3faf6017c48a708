// The list of topics, and the changes of a topic.

import { button, choose, expect, field, FLIGHT_COUNT, rows, submit, test } from './fixtures';

test('the list is filtered, sorted and paged, and the URL has its state', async ({ page, open }) => {
  await open('topics');
  await expect(rows(page, 'Topics')).toHaveCount(50);
  await button(page, 'Lag').click();
  await expect(rows(page, 'Topics').first()).toContainText(new RegExp(`^flights.*${FLIGHT_COUNT.toLocaleString('en')}$`));
  await open('topics?q=r');
  await button(page, 'Written').click();
  await expect(rows(page, 'Topics').first()).toContainText(/^orders.*[1-9]\d*\/s/);
  await field(page, 'Filter topics').fill('FLEET');
  await expect(page.getByText('99 topics')).toBeVisible();
  await button(page, 'Topic').click();
  await button(page, 'Topic').click();
  await button(page, 'Next page').click();
  await page.reload();
  await expect(rows(page, 'Topics')).toHaveCount(49);
  await expect(rows(page, 'Topics').last()).toContainText('fleet.events-001');
  await field(page, 'Filter topics').fill('__');
  await expect(page.getByText('No topic has this name.')).toBeVisible();
  await field(page, 'Internal topics').click();
  await expect(rows(page, 'Topics')).toContainText(['__consumer_offsets']);
});

test('a topic is created, grown, cloned and deleted', { tag: '@quick' }, async ({ page, open, site, expected }) => {
  expected.push(/409/, /404.*topics\/life/);
  await open('topics');
  await button(page, 'Create a topic').click();
  await field(page, 'Name').fill('flights');
  await submit(page).click();
  await expect(page.getByRole('alert')).toContainText('topic-already-exists');
  await field(page, 'Name').fill('life');
  await field(page, 'Partitions').fill('2');
  await field(page, 'Retention').fill('6M');
  await expect(submit(page)).toBeDisabled();
  await field(page, 'Retention').fill('12h');
  await field(page, 'Cleanup').selectOption('compact,delete');
  await field(page, 'Other configs').fill('max.message.bytes = 2 MiB');
  await submit(page).click();
  await expect(page.getByText('There are no records here.')).toBeVisible();

  await choose(page, 'Manage', 'Add partitions');
  await field(page, 'New number of partitions').fill('5');
  await submit(page).click();
  await expect(page.getByText('5 partitions · 0 records')).toBeVisible();
  await choose(page, 'Manage', 'Clone the topic');
  await submit(page).click();
  await expect(page.getByRole('heading', { name: 'life-copy' })).toBeVisible();
  const { partitions, config } = await site.call('GET', '/v1/topics/life-copy');
  const values = ['retention.ms', 'cleanup.policy', 'max.message.bytes'].map((name) => config[name].value);
  expect([partitions.length, ...values]).toEqual([5, '43200000', 'compact,delete', '2097152']);

  await choose(page, 'Manage', 'Delete the topic');
  await field(page, /To confirm/).fill('life');
  await page.keyboard.press('Enter');
  await expect(submit(page)).toBeDisabled();
  await field(page, /To confirm/).fill('life-copy');
  await submit(page).click();
  await expect(page.getByText('life-copy was deleted.')).toBeVisible();
  await open('topics/life-copy');
  await expect(page.getByRole('alert')).toContainText('topic-not-found');
});

test('a topic says that it is being restored', async ({ page, open, site, expected }) => {
  expected.push(/503/);
  await site.call('PUT', '/v1/topics/half/restore', { topic_id: crypto.randomUUID(), partitions: 1 });
  await open('topics/half');
  await expect(page.getByText('The topic cannot be read or written until its restore has finished.')).toBeVisible();
  await page.goto('about:blank');
  await site.call('DELETE', '/v1/topics/half');
});

test('several topics are deleted at once', async ({ page, open, site }) => {
  for (const name of ['tmp-a', 'tmp-b', 'tmp-c']) await site.create(name);
  await open('topics?q=tmp-');
  for (const name of ['tmp-a', 'tmp-c']) await field(page, `Select ${name}`).click();
  await button(page, 'Delete 2 topics').click();
  await field(page, /To confirm/).fill('delete 2');
  await submit(page).click();
  await expect(rows(page, 'Topics')).toHaveText([/^tmp-b/]);
});

test('configs change only after their plan', { tag: '@quick' }, async ({ page, open, site, expected }) => {
  expected.push(/422/);
  await site.create('tuned', 1, { durability: 'replicated' });
  const values = async () => {
    const { config } = await site.call('GET', '/v1/topics/tuned');
    return [config['retention.ms'].value, config.durability.source];
  };
  await open('topics/tuned/configs');
  await field(page, 'retention.ms').fill('soon');
  await button(page, 'Review 1 change').click();
  await expect(page.getByRole('alert')).toContainText('retention.ms');
  await expect(submit(page)).toBeDisabled();
  await button(page, 'Cancel').click();
  await field(page, 'retention.ms').fill('2d');
  await button(page, 'Reset durability to its default').click();
  await button(page, 'Review 2 changes').click();
  await expect(rows(page, 'Plan')).toHaveText([/retention.ms604800000 7 days172800000 2 days/, /durabilityreplicated fsync/]);
  await expect(page.getByText('may cause existing records to be deleted')).toBeVisible();
  expect(await values()).toEqual(['604800000', 'topic']);
  await submit(page).click();
  await expect(button(page, 'Review 0 changes')).toBeVisible();
  expect(await values()).toEqual(['172800000', 'default']);

  await open('cluster');
  await page.getByRole('link', { name: 'Configs' }).click();
  await field(page, 'log.roll.ms').fill('3d');
  await button(page, 'Review 1 change').click();
  await expect(rows(page, 'Plan')).toHaveText([/7 days.*3 days/]);
  await submit(page).click();
  await expect(page.getByText('Set for the cluster')).toBeVisible();
  expect((await site.call('GET', '/v1/topics/tuned')).config['segment.ms']).toEqual({ value: '259200000', source: 'cluster' });
});

test('a trim deletes what its plan shows', async ({ page, open, site }) => {
  await site.create('old', 2);
  const hours = [50, 40, 30, 20, 10];
  await site.produce(
    'old',
    hours.map((ago, index) => ({ partition: index % 2, timestamp: Date.now() - ago * 3_600_000, value: ago })),
  );
  await open('topics/old');
  await choose(page, 'Manage', 'Trim the topic');
  await expect(rows(page, 'Plan')).toHaveText(['0022', '1011']);
  // A new leader that does not know the end refuses this query, and answers a plain one with a lower offset.
  const end = page.waitForRequest(/offsets\?at=latest/);
  await field(page, 'Delete').selectOption('all');
  await end;
  await expect(submit(page)).toHaveText('Delete 5 records');
  await site.produce('old', [{ value: 0 }]);
  await field(page, /To confirm/).fill('old');
  await submit(page).click();
  await expect(page.getByText('5 records were deleted.')).toBeVisible();
  expect(await site.content('old')).toEqual(['{"value":0}']);
  await expect(rows(page, 'Records')).toHaveCount(1);
});

test('the overview has rates, groups and partitions', async ({ page, open }) => {
  await open('topics/orders/overview');
  await expect(page.getByRole('figure', { name: 'Records per second' })).toContainText(/Written[1-9]/);
  await expect(rows(page, 'Groups')).toContainText(['mailer']);
  await expect(rows(page, 'Partitions')).toHaveCount(6);
});
