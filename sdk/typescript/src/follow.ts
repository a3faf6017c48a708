// Follows a topic over one stream, and opens another at its cursor when that breaks.

import { hasCode, isRetryable, ProblemError, TidegateError } from './errors.js';
import type { NodeFrame } from './live/frames.js';
import type { Operation } from './operation.js';
import type { Settings } from './options.js';
import { decode, fetchOne, type MissingRecords, parsing, type TopicRecord, warnOfGap } from './records.js';
import { abortable, backoffMs, report, retry, sleep } from './retry.js';
import { send, unreachable } from './transport.js';

const STREAM: Operation = ['GET', '/v1/topics/{topic}/stream', 'always'];

export type FollowOptions = {
  /** Where to begin. `state` is the latest record of each key. The default is `latest`. */
  start?: 'earliest' | 'latest' | 'state';
  /** In place of `start`: the `cursor` of a record, after which to go on. */
  cursor?: string;
  /** A CEL expression that is true for the wanted records. */
  filter?: string;
  /** The loop ends when it has caught up, and then has had no record for this time. */
  idleTimeoutMs?: number;
  /** The loop ends when it aborts. */
  signal?: AbortSignal;
  /** It is told of missing records. The default is `console.warn`. */
  onGap?: (gap: MissingRecords) => void;
};

export class Follower {
  private readonly stop = new AbortController();
  private cursor?: string;
  private hasBegun = false;
  private failures = 0;
  /** It is infinite until a stream has caught up. */
  private idleUntil = Infinity;
  private reader?: ReadableStreamDefaultReader<string>;
  private lines: string[] = [];
  private rest = '';

  constructor(private readonly settings: Settings, private readonly topic: string, private readonly options: FollowOptions) {
    this.cursor = options.cursor;
  }

  interrupt(): void {
    this.stop.abort();
  }

  /** Returns `undefined` when the idle time is over, or after an interruption. */
  async next(): Promise<TopicRecord[] | undefined> {
    const { settings } = this;
    const { signal } = this.stop;
    if (this.idleUntil < Infinity) this.beginIdleTime();
    while (!signal.aborted) {
      try {
        const line = await this.line();
        if (line === undefined) return;
        const records = line ? await this.take(parsing(settings)(line)) : [];
        if (records.length > 0) return records;
      } catch (error) {
        if (signal.aborted) return;
        // The next stream asks for a new token.
        if (!this.reader || !(isRetryable(error) || hasCode(error, 'unauthenticated'))) throw error;
        report(settings, error);
        this.endStream();
        settings.servers.skip(settings.servers.current);
        await sleep(backoffMs(settings, this.failures++), signal).catch(() => {});
      }
    }
  }

  async close(): Promise<void> {
    this.interrupt();
    this.endStream();
  }

  private beginIdleTime(): void {
    this.idleUntil = Date.now() + (this.options.idleTimeoutMs ?? Infinity);
  }

  private endStream(): void {
    this.reader?.cancel().catch(() => {});
    this.reader = undefined;
    this.lines = [];
    this.rest = '';
    this.idleUntil = Infinity;
  }

  private async open(): Promise<ReadableStreamDefaultReader<string>> {
    const { settings, topic, cursor } = this;
    const { filter, start = 'latest' } = this.options;
    const { signal } = this.stop;
    const query = { format: 'ndjson', filter, ...(cursor ? { cursor } : { at: start }) };
    const request = () => send(settings, STREAM, { path: { topic }, query, signal });

    const { body, headers } = (await (this.hasBegun ? retry(settings, signal, request) : request())) as Response;
    if (!body || !headers.get('content-type')?.endsWith('ndjson')) throw new TidegateError('bad-answer', 'the answer is no stream');
    this.hasBegun = true;
    return body.pipeThrough(new TextDecoderStream()).getReader();
  }

  /** The next line of the stream; `undefined` when the idle time is over. */
  private async line(): Promise<string | undefined> {
    const { servers, silenceMs } = this.settings;
    const reader = (this.reader ??= await this.open());
    while (this.lines.length === 0) {
      const idleMs = this.idleUntil - Date.now();
      let timer: ReturnType<typeof setTimeout> | undefined;
      const late = new Promise<undefined>((resolve) => (timer = setTimeout(() => resolve(undefined), Math.min(idleMs, silenceMs))));
      const reading = reader.read().catch((cause) => Promise.reject(unreachable(servers.current, cause)));
      const part = await abortable(Promise.race([reading, late]), this.stop.signal).finally(() => clearTimeout(timer));
      if (!part && idleMs <= silenceMs) return;
      if (!part || part.done) throw unreachable(servers.current, 'the stream has ended');

      const lines = part.value.split('\n');
      lines[0] = this.rest + lines[0];
      this.rest = lines.pop()!;
      this.lines = lines.reverse();
    }
    return this.lines.pop();
  }

  private async take(frame: NodeFrame): Promise<TopicRecord[]> {
    const { settings, topic } = this;
    const { onGap = warnOfGap } = this.options;
    if (frame.op === 'error') throw new ProblemError(frame.problem);
    if (frame.op === 'caught_up') this.beginIdleTime();
    if (frame.op === 'gap') onGap({ topic, partition: frame.partition, from_offset: frame.from, to_offset: frame.to, reason: frame.reason });

    const records = [];
    for (const given of frame.op === 'records' ? frame.records : []) {
      const { partition, offset } = given;
      const json = given.omitted ? await fetchOne(settings, { topic, partition }, offset, 'auto', this.stop.signal) : given;
      if (json) records.push(decode(topic, json));
      else onGap({ topic, partition, from_offset: offset, to_offset: offset + 1, reason: 'retention' });
      this.failures = 0;
    }

    if ('cursor' in frame) this.cursor = frame.cursor;
    if (records.length > 0) records.at(-1)!.cursor = this.cursor;
    return records;
  }
}
