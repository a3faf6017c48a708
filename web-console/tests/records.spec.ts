// Finding, showing, downloading, producing and replaying records.

import { execSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { TZDate } from '@date-fns/tz';
import type { Page } from '@playwright/test';
import { button, choose, copied, expect, field, flight, FLIGHT_COUNT, matching, rows, submit, test, timestampOf } from './fixtures';
import { BINARY } from './site';

const status = (page: Page) => page.getByRole('status').filter({ hasText: 'found.' });
const shell = (command: string) =>
  execSync(command, { env: { PATH: `${dirname(BINARY)}:${process.env.PATH}` }, encoding: 'utf8', maxBuffer: 1 << 30 });

/** Goes on until the search is complete. */
async function expectFound(page: Page, count: number) {
  await expect(async () => {
    if (await button(page, 'Continue').isVisible()) await button(page, 'Continue').click();
    await expect(status(page)).toContainText('complete', { timeout: 500 });
  }).toPass({ intervals: [0] });
  await expect(status(page)).toContainText(new RegExp(`^${count.toLocaleString('en')} found`));
}

test('records are read from the end, the start, an offset, a time, and around a record', { tag: '@quick' }, async ({ page, open }) => {
  const first = rows(page, 'Records').first();
  await open('topics/flights');
  await expect(first).toContainText(JSON.stringify(flight(FLIGHT_COUNT - 1)).slice(0, 200));
  await expect(page.getByText(`100 of ${FLIGHT_COUNT.toLocaleString('en')} records`)).toBeVisible();
  await expect(button(page, 'Continue')).toHaveCount(0);
  await page.locator('.records').evaluate((list) => list.scrollTo(0, list.scrollHeight));
  await expect(page.getByText(/^200 of/)).toBeVisible();
  await page.getByText('Oldest').click();
  await expect(first).toContainText(JSON.stringify(flight(0)).slice(0, 200));

  await open(`topics/flights?view=oldest&from=${new Date(timestampOf(7_777)).toISOString()}`);
  await expect(first).toContainText(JSON.stringify(flight(7_777)).slice(0, 200));
  await button(page, 'Clear').click();
  await button(page, 'More').click();
  await field(page, 'Partition').selectOption('2');
  await field(page, 'Start at offset').fill('1234');
  await page.keyboard.press('Enter');
  await expect(first).toHaveText(/^21234\d{4}-/);
  await first.click();
  await button(page, 'Surrounding records').click();
  await expect(first).toHaveText(/^21229\d{4}-/);
  await expect(page.locator('[data-marked=true]')).toHaveText(/^21234/);
  await page.goBack();
  await expect(page.getByRole('dialog')).toContainText('Offset 1234 of partition 2');
});

test("yesterday's records of a key come from one partition", async ({ page, open }) => {
  const today = TZDate.tz('America/New_York');
  const midnight = (days: number) => +new TZDate(today.getFullYear(), today.getMonth(), today.getDate() + days, 'America/New_York');
  const count = matching(
    (it, number) => it.tailnum === 'N14228' && timestampOf(number) >= midnight(-1) && timestampOf(number) < midnight(0),
  ).length;
  expect(count).toBeGreaterThan(0);
  await open('topics/flights');
  await field(page, 'Exact key').fill('N14228');
  await field(page, 'Period').selectOption('Yesterday');
  await expect(page.getByRole('note')).toContainText(/Only partition \d was read/);
  await expectFound(page, count);
  await button(page, 'Search all partitions').click();
  await expect(page.getByRole('note')).toBeHidden();
  await expectFound(page, count);
});

test('text, header and expression select records, and the progress is honest', { tag: '@quick' }, async ({ page, open, expected }) => {
  expected.push(/422/);
  await open('topics/flights');
  await button(page, 'More').click();
  await field(page, 'Contains text').fill('"dest":"hnl"');
  await field(page, 'Header').fill('carrier:UA');
  await field(page, /Expression/).fill('value.day <');
  await button(page, 'Search').click();
  await expect(page.getByRole('alert')).toContainText('column');
  await field(page, /Expression/).fill('value.dep_delay > 5');
  await button(page, 'Search').click();
  await expectFound(page, matching((it) => it.dest === 'HNL' && it.carrier === 'UA' && it.dep_delay! > 5).length);
  await expect(status(page)).toContainText(`Scanned ${FLIGHT_COUNT.toLocaleString('en')} of`);

  // Slow enough to be stopped, and far below the limits for one record.
  const slow = 'value.all(a, value.all(b, a != "")) && value.none';
  await open(`topics/flights?filter=${encodeURIComponent(slow)}`);
  await expect(status(page)).toContainText('The expression could not be evaluated for');
  await button(page, 'Stop').click();
  await expect(status(page)).toContainText('You stopped the search.');
  await expect(page.getByText('Nothing found so far.')).toBeVisible();
  const before = await status(page).textContent();
  await button(page, 'Continue').click();
  await expect(status(page)).not.toContainText(before!.slice(0, 30));
});

test('the detail shows values without loss', async ({ page, open }) => {
  const detail = page.getByRole('dialog');
  await open('topics/shapes?view=oldest&record=0:0');
  await expect(detail).toContainText(/id: 12345678901234567890price: 1\.10.*name: "李雷"/);
  await expect(rows(page, 'Headers')).toHaveText(['trace7f3a', 'rawbase64 /wA=']);
  expect(await copied(page, 'the value')).toContain('{"id": 12345678901234567890, "price": 1.10, ');
  await page.keyboard.press('j');
  await expect(detail).toContainText('<img src=x onerror=alert(1)>');
  await page.keyboard.press('j');
  await expect(detail).toContainText(/00000000 +89 50 4e 47 0d 0a 1a 0a .* \.PNG\.{8}IHDR/);
  await page.keyboard.press('j');
  await expect(detail).toContainText('A tombstone has no value.');
  await open('topics/shapes?record=0:99');
  await expect(detail).toContainText('There is no record at this offset.');
});

test('binary values are decoded on request', async ({ page, open, site }) => {
  await site.create('packed');
  // {"n": 2^64 - 1} by the specifications of MessagePack and CBOR (RFC 8949).
  const [msgpack, cbor, key] = ['81a16ecfffffffffffffffff', 'a1616e1bffffffffffffffff', '000000000000002a'].map((hex) =>
    Buffer.from(hex, 'hex').toString('base64'),
  );
  await site.produce('packed', [{ key_base64: key, base64: msgpack }, { base64: cbor }]);
  await open('topics/packed?view=oldest&record=0:0');
  await expect(page.getByRole('dialog')).toContainText('int64 42');
  await page.getByRole('tab', { name: 'MessagePack' }).click();
  await expect(page.getByRole('tabpanel')).toContainText('n: 18446744073709551615');
  await page.keyboard.press('j');
  await expect(page.getByRole('tabpanel')).toContainText('is not in this format');
  await page.getByRole('tab', { name: 'CBOR' }).click();
  await expect(page.getByRole('tabpanel')).toContainText('n: 18446744073709551615');
});

test('fields become columns by a click, and the URL keeps them', async ({ page, open, site }) => {
  await site.create('columns');
  await site.call(
    'POST',
    '/v1/topics/columns/records',
    '{"records":[{"text":"plain"},{"value":{"id":12345678901234567890,"a,b%":"x"}},{"value":{"id":1}}]}',
  );
  await open('topics/columns');
  await button(page, 'a,b%').click();
  await button(page, 'id').click();
  await page.reload();
  const values = page.locator('.records .values > *');
  await expect(values).toHaveText(['a,b%', 'id', '–', '1', '"x"', '12345678901234567890', 'plain']);
  await button(page, 'a,b%').click();
  await expect(values).toHaveText(['id', '1', '12345678901234567890', 'plain']);
});

test('a value of 5 MB is rendered in parts', async ({ page, open }) => {
  await open('topics/shapes');
  await page.getByText(/MiB; open the record/).click();
  await page.getByText('items:').click();
  await page.getByText('99:').click();
  await button(page, 'Show more').click();
  await expect(page.getByText('199:')).toBeVisible();
  for (const tab of ['Tree', 'Text', 'Hex']) {
    await page.getByRole('tab', { name: tab }).click();
    await expect(page.getByRole('tabpanel', { name: tab })).toContainText('Show more');
    expect((await page.content()).length).toBeLessThan(300_000);
  }
});

test('downloads and copied commands return the same records', async ({ page, open, site }) => {
  const count = matching((it) => it.tailnum === 'N14228').length;
  const download = async (item: string) => {
    const [file] = await Promise.all([page.waitForEvent('download'), choose(page, 'Download', item)]);
    return readFileSync(await file.path(), 'utf8');
  };
  // The proxy runs in this process, so a command that blocks it has to go to the node.
  const run = async (item: string) => shell((await copied(page, item)).replace(site.url, site.direct));
  await open('topics/flights?view=oldest&key=N14228');
  const lines = await download('NDJSON');
  expect(lines.split('\n')).toHaveLength(count + 1);
  expect(await run('curl command')).toBe(lines);
  const offsets = (lines: string) => lines.match(/"offset":\d+/g);
  expect(offsets(await run('tidegate command'))).toEqual(offsets(lines));
  expect(await copied(page, 'the link')).toBe(page.url());
  await open(`topics/shapes?text=${encodeURIComponent('alert(1)>')}&filter=${encodeURIComponent("key != '$(x)'")}`);
  expect(offsets(await run('curl command'))).toEqual(['"offset":1']);
  await open('topics/shapes?record=0:1');
  await expect(page.getByRole('dialog')).toContainText('second line');
  for (const item of ['curl command', 'tidegate command']) expect(offsets(await run(item))).toEqual(['"offset":1']);
  await open('topics/flights');
  expect((await download('CSV')).split('\r\n')).toHaveLength(FLIGHT_COUNT + 2);
});

test('a record is produced once, although the response is lost', { tag: '@quick' }, async ({ page, open, site, expected }) => {
  expected.push(/502/);
  await site.create('typed', 2);
  await open('topics/typed');
  await button(page, 'Produce a record').click();
  await field(page, 'Key').fill('007');
  await field(page, 'Value').fill('{"n": 9007199254740993');
  await expect(submit(page)).toBeDisabled();
  await field(page, 'Value').fill('{"n": 9007199254740993}');
  await button(page, 'Add a header').click();
  await field(page, 'Name of header 1').fill('url');
  await field(page, 'Value of header 1').fill('http://a');
  site.loseAnswer = /typed\/records/;
  await submit(page).click();
  await expect(page.getByRole('alert')).toContainText('The node is not responding');
  await submit(page).click();
  await rows(page, 'Records').first().click();
  await button(page, 'Edit a copy').click();
  await page.getByText('Tombstone').click();
  await submit(page).click();
  await expect(rows(page, 'Records')).toHaveCount(2);
  const headers = '"headers":[{"name":"url","value":"http://a"}]';
  expect(await site.content('typed')).toEqual([
    `{"key":"007","value":{"n": 9007199254740993},${headers}}`,
    `{"key":"007","tombstone":true,${headers}}`,
  ]);
  await open('topics/typed?key=007');
  await expect(rows(page, 'Records')).toHaveCount(2);
});

test('a copy keeps the headers that are not edited', async ({ page, open, site }) => {
  await site.create('dead');
  const others = [{ name: 'a:b', value: 'one\ntwo' }, { name: 'raw', base64: '/wAB' }, { name: 'null' }];
  const record = (retry: string) => ({
    text: `${'['.repeat(20)}1${']'.repeat(20)}`,
    headers: [{ name: 'retry', value: retry }, ...others],
  });
  await site.produce('dead', [record('1')]);
  await open('topics/dead?header=retry: 1');
  await rows(page, 'Records').click();
  await expect(page.locator('details[open]')).toHaveCount(8);
  await button(page, 'Edit a copy').click();
  await field(page, 'Value of header 1').fill('2');
  await submit(page).click();
  await expect.poll(() => site.content('dead')).toEqual(['1', '2'].map((retry) => JSON.stringify(record(retry))));
});

test('a replay that is refused half way goes on with other options', { tag: '@quick' }, async ({ page, open, site, expected }) => {
  expected.push(/404|422/);
  await Promise.all([site.create('wide', 2), site.create('slim', 1)]);
  await site.produce(
    'wide',
    Array.from({ length: 1_200 }, (_, n) => ({ partition: n < 1_000 ? 0 : 1, value: n })),
  );
  await open('topics/wide?dialog=replay');
  await rows(page, 'Records').first().waitFor();
  await expect(page.getByRole('dialog')).toBeHidden();
  await button(page, 'Replay all').click();
  await field(page, 'To the topic').fill('slim');
  await field(page, 'Keep the partition numbers').click();
  await submit(page).click();
  await expect(page.getByText('1,000 written. A retry continues after those records.')).toBeVisible();
  await field(page, 'Keep the partition numbers').click();
  await submit(page).click();
  await expect(page.getByText('Replayed 1,200 records')).toBeVisible();
  expect(await site.content('slim')).toEqual(await site.content('wide'));
});

test('replays copy one, some or all records exactly and once', async ({ page, open, site, expected }) => {
  expected.push(/502/, /404/);
  const replay = async (action: string, target: string, count: number) => {
    await button(page, action).last().click();
    await field(page, 'To the topic').fill('no-such-topic');
    await page.keyboard.press('Enter');
    await expect(page.getByRole('alert')).toContainText('topic-not-found');
    await site.create(target, 1, { 'max.message.bytes': target === 'again-shapes' ? '8388608' : '1048588' });
    await field(page, 'To the topic').fill(target);
    site.loseAnswer = new RegExp(`${target}/records`);
    await page.keyboard.press('Enter');
    await expect(page.getByText(new RegExp(`Replayed ${count.toLocaleString('en')} records? to ${target}`))).toBeVisible();
    return site.content(target);
  };
  const shapes = await site.content('shapes');
  await open('topics/shapes?record=0:0');
  await expect(page.getByRole('dialog')).toContainText('李雷');
  expect(await replay('Replay', 'again-one', 1)).toEqual([shapes[0]]);
  await open('topics/shapes');
  await field(page, 'Select all listed records').click();
  await field(page, 'Select offset 1 of partition 0').click();
  expect((await replay('Replay 4', 'again-shapes', 4)).join() === shapes.toSpliced(1, 1).join()).toBe(true);
  await open('topics/flights?header=carrier:WN');
  const count = matching((it) => it.carrier === 'WN').length;
  expect((await replay('Replay all', 'again-all', count)).join() === (await site.content('flights', 'header=carrier:WN')).join()).toBe(
    true,
  );
});
