// Formats and parses numbers, sizes, durations and times.

import { TZDate } from '@date-fns/tz';
import { preferences, timeZone } from './preferences';
import { t } from './text';

export const count = (value: number) => value.toLocaleString(preferences.language, { maximumFractionDigits: value < 10 ? 1 : 0 });
export const compact = (value: number) => value.toLocaleString(preferences.language, { notation: 'compact', maximumSignificantDigits: 3 });
export const perSecond = (text: string) => t('{amount}/s', { amount: text });

export function bytes(value: number): string {
  const power = Math.max(0, Math.min(5, Math.floor(Math.log2(value) / 10)));
  return `${count(value / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][power]}`;
}

export function duration(seconds: number): string {
  const units = [
    ['year', 31_557_600],
    ['day', 86_400],
    ['hour', 3_600],
    ['minute', 60],
    ['second', 1],
  ] as const;
  const [unit, size] = units.find(([, size]) => seconds >= size) ?? (seconds > 0 ? ['millisecond', 0.001] : ['second', 1]);
  return (seconds / size).toLocaleString(preferences.language, { style: 'unit', unit, maximumFractionDigits: seconds < 10 * size ? 1 : 0 });
}

/** `2026-11-21 07:00:00.000` in the chosen zone. A timestamp that no date can hold stays a number. */
export function time(ms: number): string {
  const date = new TZDate(ms, timeZone());
  return Number.isNaN(date.getTime())
    ? String(ms)
    : date
        .toISOString()
        .replace('T', ' ')
        .replace(/[+-]\d\d:\d\d$/, '');
}

/** The value of an `<input type="datetime-local">`, which shows the chosen zone, and the instant that it means. */
export const toInput = (ms: number) => time(ms).slice(0, 19).replace(' ', 'T');

export function fromInput(text: string): number {
  const [year = NaN, month = NaN, day = NaN, hour = 0, minute = 0, second = 0] = text.split(/\D/).map(Number);
  return new TZDate(year, month - 1, day, hour, minute, second, timeZone()).getTime();
}

/** The start of the day that is `days` after today, in the chosen zone. */
export function midnight(days: number): number {
  const now = TZDate.tz(timeZone());
  return new TZDate(now.getFullYear(), now.getMonth(), now.getDate() + days, timeZone()).getTime();
}

const DURATION_UNITS: Record<string, number> = { ms: 1, s: 1_000, m: 60_000, min: 60_000, h: 3_600_000, d: 86_400_000 };
const SIZE_UNITS: Record<string, number> = {
  b: 1,
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  tb: 1e12,
  kib: 2 ** 10,
  mib: 2 ** 20,
  gib: 2 ** 30,
  tib: 2 ** 40,
};

function parseUnits(text: string, units: Record<string, number>): number | undefined {
  const [, amount, unit = ''] = /^\s*(\d+(?:\.\d+)?)\s*([a-z]+)\s*$/.exec(text) ?? [];
  const value = Math.round(Number(amount) * Number(units[unit]));
  return Number.isSafeInteger(value) ? value : undefined;
}

/** `90m` or `7 d` in ms. `6M` is refused, because it may mean months. */
export const parseDuration = (text: string) => parseUnits(text, DURATION_UNITS);
/** `1.5 GiB` in bytes. */
export const parseSize = (text: string) => parseUnits(text.toLowerCase(), SIZE_UNITS);
