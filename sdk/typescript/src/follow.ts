// Reads a topic over a streaming HTTP response, and reconnects from the last cursor if the stream breaks.

import { hasCode, isRetryable, ProblemError, TidegateError } from './errors.js';
import type { NodeFrame } from './live/frames.js';
import type { Operation } from './operation.js';
import { checkOptions, type Settings } from './options.js';
import { decode, fetchOne, type MissingRecords, parsing, type TopicRecord, warnOfGap } from './records.js';
import { abortable, backoffMs, report, retry, sleep } from './retry.js';
import { send, unreachable } from './transport.js';

const STREAM: Operation = ['GET', '/v1/topics/{topic}/stream', 'always'];

export type FollowOptions = {
  /** Where to start reading. `state` starts with the latest record of each key. The default is `latest`. */
  start?: 'earliest' | 'latest' | 'state';
  /** Start at this offset in each partition, instead of at `start`. */
  offset?: number;
  /** Start at the first record with at least this timestamp, in ms since 1970-01-01 UTC, instead of at `start`. */
  timestamp?: number;
  /** Resume after the record that had this `cursor`. Overrides `start`, `offset` and `timestamp`. */
  cursor?: string;
  /** Read only these partitions. The default is all, including partitions that are added later. */
  partitions?: number[];
  /** Only records with this key are returned. */
  key?: string;
  /** Read only the partition that `key` hashes to. Records of the key in other partitions are missed. */
  keyPartitionOnly?: boolean;
  /** A CEL expression. Only records for which it is true are returned. */
  filter?: string;
  /** End the loop once it has caught up and then received no record for this long. */
  idleTimeoutMs?: number;
  /** Abort this signal to end the loop. */
  signal?: AbortSignal;
  /** Called when records are missing, for example because of retention. The default is `console.warn`. */
  onGap?: (gap: MissingRecords) => void;
};

export class Follower {
  private readonly stop = new AbortController();
  private cursor?: string;
  private hasBegun = false;
  private failures = 0;
  /** The deadline of the idle timeout. Infinite until the stream has caught up. */
  private idleUntil = Infinity;
  private reader?: ReadableStreamDefaultReader<string>;
  private lines: string[] = [];
  private rest = '';

  constructor(private readonly settings: Settings, private readonly topic: string, private readonly options: FollowOptions) {
    checkOptions(options, [
      'start', 'offset', 'timestamp', 'cursor', 'partitions', 'key', 'keyPartitionOnly', 'filter', 'idleTimeoutMs',
      'signal', 'onGap',
    ]);
    this.cursor = options.cursor;
  }

  interrupt(): void {
    this.stop.abort();
  }

  /** Returns the next records, or `undefined` after the idle timeout or an interruption. */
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
        // After `unauthenticated`, reopening the stream fetches a new token.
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
    const { start, offset, timestamp, partitions, key, keyPartitionOnly, filter } = this.options;
    const { signal } = this.stop;
    // A cursor holds only a position, so every request repeats the conditions.
    const conditions = { partitions: partitions?.join(','), key, key_partition_only: keyPartitionOnly, filter };
    const query = { format: 'ndjson', ...conditions, ...(cursor ? { cursor } : { at: start, offset, timestamp }) };
    const request = () => send(settings, STREAM, { path: { topic }, query, signal });

    const { body, headers } = (await (this.hasBegun ? retry(settings, signal, request) : request())) as Response;
    if (!body || !headers.get('content-type')?.endsWith('ndjson')) {
      throw new TidegateError('unexpected-response', 'the response is not a record stream; check the address and proxy');
    }
    this.hasBegun = true;
    return body.pipeThrough(new TextDecoderStream()).getReader();
  }

  /** Returns the next line of the stream, or `undefined` after the idle timeout. */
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
