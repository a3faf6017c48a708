import { defineConfig } from '@playwright/test';

// Pages of tests live for a second. Optimising their scripts and collecting garbage in parallel cost more processor time than they save.
const SHORT_LIVED = '--js-flags=--no-maglev --no-turbofan --single-threaded-gc --min-semi-space-size=64 --max-semi-space-size=64';

export default defineConfig({
  testDir: 'tests',
  testMatch: process.env.BENCH ? '*.bench.ts' : '*.spec.ts',
  // The tests share one node.
  workers: 1,
  timeout: 180_000,
  expect: { timeout: 45_000 },
  reporter: 'list',
  use: {
    actionTimeout: 45_000,
    viewport: { width: 1360, height: 860 },
    locale: 'en-US',
    timezoneId: 'America/New_York',
    permissions: ['clipboard-read', 'clipboard-write'],
    contextOptions: { reducedMotion: 'reduce' },
    launchOptions: {
      executablePath: process.env.CHROMIUM,
      args: ['--host-resolver-rules=MAP *.example.test 127.0.0.1', '--no-proxy-server', ...(process.env.BENCH ? [] : [SHORT_LIVED])],
    },
    screenshot: 'only-on-failure',
  },
});
