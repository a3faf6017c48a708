// Follows a topic over the live client, and keeps its newest records.

import { LiveClient, TidegateError, type SubscribeFields, type Subscription } from '../../../sdk/typescript/src';
import { checkSession, SERVER } from '../api';
import { parseWithRecords } from '../lib/json';
import type { Row } from './record';

const KEPT_ROWS = 1_000;
/** The view changes at most once in this time, however fast records arrive. */
const RENDER_MS = 200;

export type TailState = {
  /** The newest first. */
  rows: Row[];
  connection: 'connecting' | 'live' | 'reconnecting' | 'ended';
  isPaused: boolean;
  /** The records that have got into `rows`. */
  received: number;
  /** The records that have arrived since the pause. */
  waiting: number;
  /** The records of pauses that were left out. */
  skipped: number;
  /** The offsets that the node had deleted before they were read. */
  deleted: number;
  error?: unknown;
};

export const CONNECTING: TailState = {
  rows: [],
  connection: 'connecting',
  isPaused: false,
  received: 0,
  waiting: 0,
  skipped: 0,
  deleted: 0,
};

export class Tail {
  private readonly state = { ...CONNECTING };
  private readonly client: LiveClient;
  private subscription?: Subscription;
  /** The position after the last record in `rows`. */
  private cursor = '';
  private timer?: ReturnType<typeof setTimeout>;

  constructor(
    topic: string,
    fields: SubscribeFields,
    partitions: number,
    private readonly show: (state: TailState) => void,
  ) {
    // A browser does not tell that a socket was refused with 401.
    const onRetry = () => this.state.connection !== 'ended' && (checkSession(), this.change({ connection: 'reconnecting' }));
    // Each message has the position in all partitions.
    const maxMessageBytes = 32_768 + 64 * partitions;
    this.client = new LiveClient(SERVER, {
      name: 'console',
      maxMessageBytes,
      fetchOmitted: false,
      parse: parseWithRecords,
      backoff: { minMs: 100, maxMs: 2_000 },
      onRetry,
    });
    this.follow(topic, fields).catch((error) => this.fail(error));
  }

  /** The view stays as it is. New records are only counted. */
  pause() {
    this.change({ isPaused: true }, true);
  }

  /** Continues after the last record that was shown. */
  async resume() {
    if (this.state.waiting > 0) await this.subscription?.seek({ cursor: this.cursor }).catch((error) => this.fail(error));
    this.change({ isPaused: false, waiting: 0 }, true);
  }

  /** Continues with new records, and leaves those of the pause out. */
  skip() {
    this.cursor = this.subscription?.cursor ?? '';
    this.change({ isPaused: false, waiting: 0, skipped: this.state.skipped + this.state.waiting }, true);
  }

  close() {
    void this.client.close();
  }

  private async follow(topic: string, fields: SubscribeFields) {
    this.subscription = await this.client.subscribe(topic, { ...fields, credit: { records: 2_000, bytes: 1 << 20 } });
    this.cursor = this.subscription.cursor;
    for await (const item of this.subscription) {
      const { state } = this;
      const rows = item.op === 'records' ? (item.records as Row[]) : [];
      const deleted = item.op === 'gap' ? Math.max(0, item.to - item.from) : 0;
      if (state.isPaused) {
        this.change({ connection: 'live', waiting: state.waiting + rows.length + deleted });
      } else {
        this.cursor = item.cursor;
        // After a truncation, other records take these offsets.
        const kept = item.op === 'gap' ? state.rows.filter((row) => row.partition !== item.partition || row.offset < item.to) : state.rows;
        const newest = rows.reverse().concat(kept).slice(0, KEPT_ROWS);
        this.change({ connection: 'live', rows: newest, received: state.received + rows.length, deleted: state.deleted + deleted });
      }
    }
  }

  private fail(error: unknown) {
    if (error instanceof TidegateError && error.code === 'unauthenticated') checkSession();
    this.change({ connection: 'ended', error: (error as { problem?: unknown }).problem ?? error }, true);
  }

  private change(changes: Partial<TailState>, isUrgent = false) {
    Object.assign(this.state, changes);
    if (isUrgent) this.show({ ...this.state });
    this.timer ??= setTimeout(() => ((this.timer = undefined), this.show({ ...this.state })), RENDER_MS);
  }
}
