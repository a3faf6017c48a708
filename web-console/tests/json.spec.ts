// The scanner of JSON, compared with JSON.parse.

import { deepStrictEqual } from 'node:assert';
import { expect, test } from '@playwright/test';
import { members, parseWithRecords } from '../src/lib/json';

test('members are the parts that JSON.parse finds', { tag: '@quick' }, () => {
  let seed = 1;
  const below = (end: number) => (seed = (seed * 48_271) % 2_147_483_647) % end;
  const text = () => Array.from({ length: below(6) }, () => '"\\{}[],:a'[below(9)]).join('');
  const list = (depth: number): unknown[] => Array.from({ length: below(4) }, () => value(depth - 1));
  const object = (depth: number) => Object.fromEntries(list(depth).map((value) => [text(), value]));
  const value = (depth: number): unknown => [text, () => below(99) - 50, () => null, list, object][below(depth > 0 ? 5 : 3)]!(depth);
  for (let round = 0; round < 2_000; round++) {
    const whole = round % 2 ? list(4) : object(4);
    const found = Array.from(members(JSON.stringify(whole, null, round % 3)), (it, index) => [
      it.name ?? String(index),
      JSON.parse(it.text),
    ]);
    // Playwright records each `expect` as a step, which is slow in a loop.
    deepStrictEqual(found, Object.entries(whole));
  }
});

test('values stay text', { tag: '@quick' }, () => {
  const parsed = parseWithRecords('{"records":[{"offset":1,"value": {"value":1e400},"headers":[{"value":"h"}]}],"next":2}');
  expect(parsed).toEqual({ records: [{ offset: 1, value: ' {"value":1e400}', headers: [{ value: 'h' }] }], next: 2 });
});
