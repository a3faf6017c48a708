// Completes records: values by the program's parser, and omitted records over HTTP.

import { LiveError, ProblemError } from './errors.js';
import type { LiveRecord, Records } from './frames.js';
import type { Settings } from './options.js';
import { abortable, retry } from './retry.js';

/** Replaces the values of `records`, which were read from `text`. Throws what the program's parser throws. */
export function parseValues({ parse }: Settings, records: LiveRecord[], text: string): void {
  if (!parse) return;
  const parsed = (parse(text) as { records: LiveRecord[] }).records;
  for (const [index, record] of records.entries()) if ('value' in record) record.value = parsed[index]?.value;
}

/** Replaces the omitted records of a frame. A record that was deleted in the meantime stays omitted. */
export async function fetchOmitted(settings: Settings, frame: Records, encoding: string, signal: AbortSignal): Promise<void> {
  for (const [index, { omitted, offset }] of frame.records.entries()) {
    if (!omitted) continue;
    // `omitted.href` has only the value, without key and headers.
    const path = `/v1/topics/${encodeURIComponent(frame.topic)}/partitions/${frame.partition}/records`;
    const url = `${settings.base}${path}?offset=${offset}&max_records=1&max_wait_ms=0&encoding=${encoding}`;
    const [record] = await retry(settings, signal, () => fetchRecords(settings, url, signal));
    if (record?.offset === offset) frame.records[index] = record;
  }
}

type Post = { body: string; key: string };

export async function fetchRecords(settings: Settings, url: string, signal: AbortSignal, post?: Post): Promise<LiveRecord[]> {
  const { fetch, timeoutMs, tokens } = settings;
  const known = tokens.present;
  const token = known ?? (await abortable(tokens.renew(), signal));
  const attempt = new AbortController();
  const abort = () => attempt.abort();
  const timer = setTimeout(abort, timeoutMs);
  signal.addEventListener('abort', abort);
  let response: Response, text: string;
  try {
    const headers = {
      ...(token && { authorization: `Bearer ${token}` }),
      ...(post && { 'content-type': 'application/json', 'idempotency-key': post.key }),
    };
    response = await fetch(url, { signal: attempt.signal, headers, ...(post && { method: 'POST', body: post.body }) });
    text = await response.text();
  } catch (cause) {
    throw new LiveError('fetch-failed', url, true, { cause });
  } finally {
    clearTimeout(timer);
    signal.removeEventListener('abort', abort);
  }
  const { ok, status, headers } = response;
  if (status === 416) return [];
  if (status === 401 && known && tokens.canRenew) {
    tokens.forget(known);
    throw new LiveError('fetch-failed', `the token has ended at ${url}`, true);
  }
  if (headers.get('content-type')?.startsWith('application/problem+json')) throw new ProblemError(JSON.parse(text));
  if (!ok) throw new LiveError('fetch-failed', `status ${status} from ${url}`, status >= 500 || status === 429);
  const { records } = JSON.parse(text);
  parseValues(settings, records, text);
  return records;
}
