// How a page looks. With SCREENSHOTS, each view is saved in that folder.

import { join } from 'node:path';
import { expect, type Page } from '@playwright/test';
import axe from 'axe-core';

/** The page is not wider than the window, and axe finds no serious fault. */
export async function expectGoodLooks(page: Page, name: string) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`), animations: 'disabled' });
  expect.soft(await page.evaluate(() => document.documentElement.scrollWidth - innerWidth), name).toBeLessThanOrEqual(0);
  await page.evaluate(axe.source);
  const { violations }: axe.AxeResults = await page.evaluate('axe.run({ resultTypes: ["violations"] })');
  const serious = violations.filter((it) => it.impact === 'serious' || it.impact === 'critical');
  expect
    .soft(
      serious.map((it) => `${it.id}: ${it.nodes[0]?.html.slice(0, 200)} ${it.nodes[0]?.failureSummary}`),
      name,
    )
    .toEqual([]);
}

export const LOOKS = {
  light: {},
  dark: { colorScheme: 'dark' },
  narrow: { viewport: { width: 390, height: 800 } },
  chinese: { locale: 'zh-CN' },
} as const;
