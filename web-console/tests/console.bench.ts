// `make bench WHAT=console`: prints the console's timings. It asserts no goals.

import type { Page } from '@playwright/test';
import { button, expect, field, flight, rows, test } from './fixtures';
import { Site } from './site';

const TAIL_SECONDS = Number(process.env.TAIL_SECONDS || 600);
const median = (values: number[]) => Math.round(values.toSorted((a, b) => a - b)[values.length >> 1]!);

/** Collects the tasks that block the page for more than 50 ms. Returns a function that takes their durations. */
async function watchLongTasks(page: Page) {
  await page.evaluate(
    'window.long = []; new PerformanceObserver((list) => long.push(...list.getEntries().map((it) => it.duration))).observe({ type: "longtask" })',
  );
  return () => page.evaluate<number[]>('long.splice(0)');
}

/** The ms from the start of the navigation until the page has the element. */
const timeTo = (page: Page, selector: string) =>
  page
    .waitForFunction((selector) => document.querySelector(selector) && performance.now(), selector)
    .then(async (it) => Number(await it.jsonValue()));

test('first paint', async ({ browser, site }) => {
  for (const [name, throttle] of [
    ['loopback', undefined],
    ['10 Mbit/s, 40 ms', { latency: 40, downloadThroughput: 1_250_000 }],
  ] as const) {
    const [paints, lists]: [number[], number[]] = [[], []];
    let bytes = 0;
    for (let round = 0; round < 7; round++) {
      const page = await browser.newPage();
      const devtools = await page.context().newCDPSession(page);
      if (throttle) await devtools.send('Network.emulateNetworkConditions', { offline: false, uploadThroughput: -1, ...throttle });
      await page.goto(`${site.direct}/console/topics`, { waitUntil: 'commit' });
      lists.push(await timeTo(page, 'tbody tr'));
      paints.push(
        Number(await (await page.waitForFunction(() => performance.getEntriesByName('first-contentful-paint')[0]?.startTime)).jsonValue()),
      );
      bytes = await page.evaluate(
        'performance.getEntriesByType("resource").filter((it) => it.name.includes("/assets/")).reduce((sum, it) => sum + it.encodedBodySize, 0)',
      );
      await page.close();
    }
    console.log(`${name}, empty cache: first paint ${median(paints)} ms, list of topics ${median(lists)} ms, ${bytes} bytes of files`);
  }
});

test('searches', async ({ page, open }) => {
  for (const query of ['', 'key=N0NE', 'text=nowhere', 'header=carrier:none', 'filter=value.dep_delay>9999']) {
    await open(`topics/flights?${query}`);
    const status = page.getByRole('status').filter({ hasText: /complete|to load more|Paused|^100 of/ });
    await status.waitFor();
    console.log(
      `${query || 'newest'}: ${Math.round(await page.evaluate('performance.now()'))} ms from the navigation: ${await status.textContent()}`,
    );
  }
});

test('a value of 5 MB', async ({ page, open }) => {
  await open('topics/shapes');
  await page.locator('.records').waitFor();
  const longTasks = await watchLongTasks(page);
  await page.getByText(/MiB; open the record/).click();
  await page.getByText('items:').click();
  for (const tab of ['Text', 'Hex']) await page.getByRole('tab', { name: tab }).click();
  await page.locator('.hex').waitFor();
  console.log(`the longest task takes ${Math.round(Math.max(0, ...(await longTasks())))} ms`);
});

test('10,000 topics', async ({ page }) => {
  test.setTimeout(1_800_000);
  // Few connections leave more open files to partitions.
  process.env.TIDEGATE_LIMIT_CONNECTIONS = '1000';
  const site = await Site.open();
  for (let first = 0; first < 10_000; first += 50)
    await Promise.all(Array.from({ length: 50 }, (_, index) => site.create(`topic-${first + index}`)));
  await page.goto(`${site.direct}/console/topics`);
  await expect(page.getByText('10,000 topics')).toBeVisible();
  const [answers, views]: [number[], number[]] = [[], []];
  for (let round = 1; round <= 11; round++) {
    const begun = performance.now();
    await site.call('GET', `/v1/stats/topics?sort=size&limit=50&contains=topic&skip=${round * 50}`);
    answers.push(performance.now() - begun);
    views.push(
      await button(page, 'Next page').evaluate(async (next: HTMLElement) => {
        const first = () => document.querySelector('tbody tr')!.textContent;
        const [before, begun] = [first(), performance.now()];
        next.click();
        while (first() === before) await new Promise(requestAnimationFrame);
        return performance.now() - begun;
      }),
    );
  }
  await field(page, 'Filter topics').fill('topic-9999');
  await expect(rows(page, 'Topics')).toHaveCount(1);
  console.log(`a sorted and filtered page: ${median(answers)} ms in the API; ${median(views)} ms from the click to the next page`);
  await page.goto('about:blank');
  await site.close();
});

test('the tail at 5,000 records/s, with a kill', async ({ page, open, site, expected }) => {
  test.setTimeout((TAIL_SECONDS + 300) * 1000);
  expected.push(/50[23]/, /WebSocket/);
  await site.create('torrent', 4);
  await open('topics/torrent?view=live');
  await page.getByRole('status').filter({ hasText: 'Live' }).waitFor();
  const [longTasks, devtools, begun] = [await watchLongTasks(page), await page.context().newCDPSession(page), Date.now()];
  await page.evaluate('window.frames_ = 0; requestAnimationFrame(function count() { frames_++; requestAnimationFrame(count); })');
  let written = 0;
  const end = site.repeat(10, async () => {
    for (; written < (Date.now() - begun) * 5; written += 100) {
      const records = Array.from({ length: 100 }, (_, index) => ({ key: String(written + index), value: flight(written + index) }));
      await site.call('POST', '/v1/topics/torrent/records', { records }, { 'Idempotency-Key': String(written) });
    }
  });
  for (let tenth = 1; tenth <= 10; tenth++) {
    await page.waitForTimeout(begun + TAIL_SECONDS * 100 * tenth - Date.now());
    const [tasks, frames] = [await longTasks(), await page.evaluate<number>('[frames_, (frames_ = 0)][0]')];
    await devtools.send('HeapProfiler.collectGarbage');
    const heap = (await devtools.send('Runtime.getHeapUsage')).usedSize / 2 ** 20;
    const figures = `${(frames / (TAIL_SECONDS / 10)).toFixed(0)} frames/s, ${tasks.length} tasks above 50 ms, heap ${heap.toFixed(1)} MiB`;
    console.log(`${(TAIL_SECONDS * tenth) / 10} s: ${figures}; ${written} written, ${await page.locator('.counts b').textContent()}`);
    if (tenth === 5) (await site.stop(), await site.start());
  }
  await end();
  await expect(page.locator('.counts b')).toHaveText(`${written.toLocaleString('en')} received.`);
  expect((await site.call('GET', '/v1/stats/topics?contains=torrent')).items[0].records).toBe(written);
});
