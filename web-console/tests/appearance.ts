// How a page looks. With SCREENSHOTS, each view is saved in that folder.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, type Page } from '@playwright/test';
import axe from 'axe-core';

const AXE_SCRIPT = readFileSync('node_modules/axe-core/axe.min.js', 'utf8');
const isSerious = ({ impact }: { impact?: axe.ImpactValue }) => impact !== 'minor' && impact !== 'moderate';

// Each rule has a fixed impact. The findings of the other rules would be ignored, so they do not run.
const { rules } = (axe as unknown as { _audit: { rules: axe.Rule[] } })._audit;
const AXE_OPTIONS: axe.RunOptions = {
  resultTypes: ['violations'],
  rules: Object.fromEntries(rules.filter((rule) => !isSerious(rule)).map(({ id }) => [id, { enabled: false }])),
};

/** The page is not wider than the window, and axe finds no serious fault. */
export async function checkAppearance(page: Page, name: string) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`), animations: 'disabled' });
  expect.soft(await page.evaluate(() => document.documentElement.scrollWidth - innerWidth), name).toBeLessThanOrEqual(0);
  if (await page.evaluate(() => !('axe' in window))) await page.evaluate(AXE_SCRIPT);
  const run = `axe.run(${JSON.stringify(AXE_OPTIONS)}).then((results) => results.violations)`;
  const serious = await page.evaluate<axe.Result[]>(run);
  expect
    .soft(
      serious.map((it) => `${it.id}: ${it.nodes[0]?.html.slice(0, 200)} ${it.nodes[0]?.failureSummary}`),
      name,
    )
    .toEqual([]);
}

export const APPEARANCES = {
  light: {},
  dark: { colorScheme: 'dark' },
  narrow: { viewport: { width: 390, height: 800 } },
  chinese: { locale: 'zh-CN' },
} as const;
