// A consumer group member. Each poll commits the previous batch; heartbeats keep the session alive in between.

import type { Api } from './api.js';
import { hasCode, type TidegateError } from './errors.js';
import { checkOptions, type Settings } from './options.js';
import type { Producer } from './producer.js';
import { decode, type MissingRecords, parsing, type TopicRecord, warnOfGap } from './records.js';
import { randomId, report, retry, sleep } from './retry.js';
import type { JoinGroup, PollResponse } from './types.js';

const POLL_MS = 20_000;
/** The timeout for leaving the group. If leaving fails, the group removes the member after its session timeout. */
const LEAVE_MS = 10_000;
const RECORDS_MAX = 5_000;
/** The batch size grows while the application processes each batch within this time, and shrinks otherwise. */
const BATCH_MS = 1_000;
const LOST_CODES = ['unknown-member', 'fenced-member-epoch'];

export type GroupOptions = Pick<JoinGroup, 'session_timeout_ms' | 'max_poll_interval_ms'> & {
  group: string;
  /** Where to start reading if the group has no committed offset. The default is `earliest`. */
  start?: 'earliest' | 'latest';
  /** A CEL expression. The group skips the records that do not match it and commits past them. */
  filter?: string;
  max_records?: number;
  /** End the loop after this long without a record. */
  idleTimeoutMs?: number;
  /** Abort this signal to end the loop. */
  signal?: AbortSignal;
  /** Called when records are missing, for example because of retention. The default is `console.warn`. */
  onGap?: (gap: MissingRecords) => void;
};

/** The records of one poll. Pass it to `transaction` to commit its offsets atomically with your output. */
export type Batch<Value = any> = {
  records: TopicRecord<Value>[];
  progress: { id: string; member_id: string; from_cursor: string; cursor: string };
  /** How many of the records the application has processed. */
  handled: number;
  /** The partitions may have been reassigned to other members, so the batch must not be committed. */
  isLost: boolean;
  /** A transaction for this batch has started but not committed, so a poll must not commit the batch's offsets. */
  lacksResults?: boolean;
  /** The member is leaving the group, so the remaining records are left to another member. */
  isClosed?: boolean;
};

/** The batch that the application is processing. */
type Held = { batch: Batch; since: number; heartbeats: AbortController; confirm: () => Promise<void> };

export class GroupMember {
  private readonly stop = new AbortController();
  private id?: string;
  private cursor = '';
  private hasJoined = false;
  private hasPartitions = false;
  private heartbeatMs = 0;
  private stuckMs = 0;
  private records = 10;
  private held?: Held;
  private closing?: Promise<void>;

  constructor(
    private readonly settings: Settings,
    private readonly api: Api,
    private readonly producer: Producer,
    private readonly topics: string[],
    private readonly options: GroupOptions,
  ) {
    checkOptions(options, [
      'group', 'start', 'filter', 'max_records', 'session_timeout_ms', 'max_poll_interval_ms', 'idleTimeoutMs',
      'signal', 'onGap',
    ]);
  }

  /** Cancels a pending poll. Records that the application has already received are not affected. */
  interrupt(): void {
    this.stop.abort();
  }

  /** Commits the previous batch and returns the next one, or `undefined` on idle timeout or interruption. */
  async next(): Promise<Batch | undefined> {
    const { signal } = this.stop;
    if (this.held && !this.closing) await this.finish(this.held);
    try {
      return await this.receive();
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  /** Commits the processed records and leaves the group. If either request fails, only `onRetry` is notified. */
  close(): Promise<void> {
    this.interrupt();
    return (this.closing ??= this.commitAndLeave());
  }

  private async receive(): Promise<Batch | undefined> {
    const { group, idleTimeoutMs = Infinity, onGap = warnOfGap } = this.options;
    const { signal } = this.stop;
    let idleUntil = Date.now() + idleTimeoutMs;
    while (!signal.aborted) {
      const poll = () => this.poll(Math.round(Math.min(POLL_MS, Math.max(0, idleUntil - Date.now()))));
      const polled = await (this.hasJoined ? retry(this.settings, signal, poll) : poll());
      if (!polled || signal.aborted) continue;
      polled.skipped.forEach((gap) => onGap(gap));

      if (polled.records.length > 0) {
        const progress = { id: group, member_id: this.id!, from_cursor: this.cursor, cursor: polled.cursor };
        const batch = { records: polled.records.map((json) => decode(json.topic!, json)), progress, handled: 0, isLost: false };
        this.held = { batch, since: Date.now(), heartbeats: new AbortController(), confirm: this.producer.watch() };
        void this.keepAlive(this.held);
        return batch;
      }

      this.cursor = polled.cursor;
      const hasPartitions = polled.assignment.length > 0;
      if (polled.scanned_records || hasPartitions !== this.hasPartitions) idleUntil = Date.now() + idleTimeoutMs;
      else if (Date.now() >= idleUntil) return;
      this.hasPartitions = hasPartitions;
    }
  }

  private async finish({ batch, since, heartbeats, confirm }: Held): Promise<void> {
    // The wait for acknowledgements does not count, because a smaller batch would not shorten it.
    this.records = Date.now() - since < BATCH_MS ? Math.min(RECORDS_MAX, 4 * this.records) : Math.ceil(this.records / 2);

    // Records produced while processing the batch must be written before its offsets are committed.
    await confirm().catch((error) => {
      batch.isLost = true;
      throw error;
    });
    heartbeats.abort();
    this.held = undefined;
    this.cursor = batch.progress.cursor;
    if (batch.isLost || batch.lacksResults) await this.leave();
  }

  /** Returns `undefined` if the member has to join again. */
  private async poll(max_wait_ms: number): Promise<PollResponse | undefined> {
    const { group, filter, max_records = this.records } = this.options;
    const path = { group, member: this.id ?? (await this.join()) };
    const body = { cursor: this.cursor, filter, max_records, max_wait_ms, sends_heartbeats: true };
    try {
      return await this.api.pollGroup({ path, body, signal: this.stop.signal, parse: parsing(this.settings) });
    } catch (error) {
      if (!hasCode(error, ...LOST_CODES)) throw error;
      report(this.settings, error);
      await this.leave();
    }
  }

  private async join(): Promise<string> {
    const { api, topics } = this;
    const { signal } = this.stop;
    // Fail early on a missing topic. Its name is probably misspelled, and the group would wait for it.
    if (!this.hasJoined) await Promise.all(topics.map((topic) => api.getTopic({ path: { topic }, signal })));

    const { group, start = 'earliest', session_timeout_ms, max_poll_interval_ms } = this.options;
    const member = randomId();
    const client_id = this.settings.name ?? 'typescript';
    const body = { topics, offset_reset: start, join_id: member, client_id, session_timeout_ms, max_poll_interval_ms };
    const joined = await api.joinGroup({ path: { group, member }, body, signal });

    this.cursor = joined.cursor;
    this.hasJoined = true;
    this.hasPartitions = joined.assignment.length > 0;
    this.heartbeatMs = joined.session_timeout_ms / 4;
    this.stuckMs = joined.max_poll_interval_ms;
    return (this.id = member);
  }

  private async keepAlive({ batch, heartbeats: { signal } }: Held): Promise<void> {
    const { id: group, member_id: member, cursor } = batch.progress;
    let progress = { handled: 0, at: Date.now() };
    while (!signal.aborted) {
      try {
        await sleep(this.heartbeatMs, signal);
        if (batch.handled !== progress.handled) progress = { handled: batch.handled, at: Date.now() };
        // The application is stuck. Stop the heartbeats so that its partitions are reassigned.
        if (Date.now() - progress.at >= this.stuckMs) return void (batch.isLost = true);
        await this.api.heartbeat({ path: { group, member }, body: { cursor }, signal, responseTimeoutMs: this.heartbeatMs });
      } catch (error) {
        if (!signal.aborted) report(this.settings, error as TidegateError);
        if (hasCode(error, ...LOST_CODES)) return void (batch.isLost = true);
      }
    }
  }

  private async leave(cursor?: string): Promise<void> {
    const member = this.id;
    this.id = undefined;
    if (!member) return;
    const path = { group: this.options.group, member };
    await this.tryBriefly((signal) => this.api.leaveGroup({ path, query: { cursor }, signal }));
  }

  private async commitAndLeave(): Promise<void> {
    const { held } = this;
    let cursor = held ? undefined : this.cursor;
    if (held) held.batch.isClosed = true;
    try {
      if (!held || held.batch.handled === 0 || held.batch.isLost) return;
      const { records, handled, progress } = held.batch;
      await held.confirm();
      if (handled === records.length) return void (cursor = progress.cursor);

      const next = records.slice(0, handled).map(({ topic, partition, offset }) => ({ topic, partition, next_offset: offset + 1 }));
      const offsets = [...new Map(next.map((at) => [`${at.topic} ${at.partition}`, at])).values()];
      const path = { group: progress.id, member: progress.member_id };
      await this.tryBriefly((signal) => this.api.commitMemberOffsets({ path, body: { cursor: progress.cursor, offsets }, signal }));
    } finally {
      held?.heartbeats.abort();
      await this.leave(cursor);
    }
  }

  private async tryBriefly(call: (signal: AbortSignal) => Promise<unknown>): Promise<void> {
    await call(AbortSignal.timeout(LEAVE_MS)).catch((error) => report(this.settings, error));
  }
}
