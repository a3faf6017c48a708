// A consumer group member that receives its records over the WebSocket.

import { isRetryable, TidegateError, SocketError } from '../errors.js';
import { randomId, retry } from '../retry.js';
import type { Connection } from './connection.js';
import { Feed, NO_CREDIT } from './feed.js';
import type { Item, JoinFields, Part, Records } from './frames.js';

/** With `auto` (the default), an item is acknowledged when the program asks for the next one. */
export type JoinOptions = JoinFields & { ack?: 'auto' | 'manual' };

/** These errors mean that an item's records are already committed, or may now belong to another member. */
const STALE_CODES = ['offset-changed', 'unknown-member', 'fenced-member-epoch', 'partition-not-assigned'];

export class Member extends Feed {
  readonly id: string;
  private readonly fields: JoinFields;
  private readonly isManual: boolean;
  /** The cursor of the last processed item. A join commits it. */
  private cursor?: string;
  /** The items since the last join, in the order of delivery. */
  private ranks = new WeakMap<Item, number>();
  private deliveredRank = 0;
  private ackedRank = 0;
  private expiries = 0;
  private deliveredCursor = '';
  /** The item that the application is processing, and the cursor before it. Cleared when its commit starts. */
  private held?: { item: Item; from_cursor: string };

  constructor(connection: Connection, readonly group: string, { ack, ...fields }: JoinOptions, onClose: (feed: Feed) => void) {
    super(connection, fields, onClose);
    this.id = fields.member_id ?? randomId();
    this.fields = fields;
    this.cursor = fields.cursor;
    this.isManual = ack === 'manual';
  }

  /**
   * Commits an item and all earlier ones. Returns `false` if the commit is not confirmed, for example because the
   * member has rejoined since the item was delivered; the records may then be redelivered. Rejects if the member is
   * closed or has failed.
   */
  async ack(item: Item): Promise<boolean> {
    const cursor = this.advance(item);
    if (cursor === undefined) return false;
    const { sub, expiries } = this;
    if (sub !== undefined) {
      try {
        await this.connection.request({ op: 'ack', sub, cursor }, this.stop.signal);
        return true;
      } catch (error) {
        if (!isRetryable(error) && !isExpiry(error) && sub === this.sub) throw error;
        if (!(error instanceof SocketError)) return false;
      }
    }
    await (this.attaching ?? this.attach());
    return expiries === this.expiries;
  }

  /**
   * Commits the current item and writes `results` in one transaction. Returns `false` if the commit is not confirmed.
   * In that case, and after an error, the member rejoins and resumes from the group's committed offsets, so each result
   * is written exactly once.
   */
  commit(item: Records, results: Part[]): Promise<boolean> {
    const { held } = this;
    if (held?.item !== item) return Promise.reject(new TypeError('only the current item can be committed, and only once'));

    // No `ack` may commit the item without its results.
    this.held = undefined;
    this.ranks.delete(item);
    const committed = this.transact(item, held.from_cursor, results).finally(() => (this.committing = undefined));
    this.committing = committed;
    return committed;
  }

  private async transact({ sub, cursor }: Records, from_cursor: string, results: Part[]): Promise<boolean> {
    const { connection, stop } = this;
    const idempotency_key = randomId();
    try {
      const parts = connection.settings.stringify(results.filter((part) => part.records.length > 0));
      await retry(connection.settings, stop.signal, () => {
        if (sub === undefined || sub !== this.sub) throw new TidegateError('unknown-member', 'the member was disconnected from its group');
        const group = { sub, from_cursor, cursor };
        return connection.request({ op: 'execute', group, idempotency_key }, stop.signal, parts);
      });
    } catch (error) {
      const isStale = sub !== this.sub || (error instanceof TidegateError && STALE_CODES.includes(error.code));
      this.expire(error);
      this.reset();
      if (isStale) return false;
      throw error;
    }

    this.ackedRank = this.deliveredRank;
    this.cursor = cursor;
    return true;
  }

  protected async open(sub: number): Promise<void> {
    const { fields, group, id: member_id, cursor } = this;
    this.ranks = new WeakMap();
    try {
      await this.connection.request({ ...fields, op: 'join', sub, group, member_id, cursor, credit: NO_CREDIT }, this.stop.signal);
    } catch (error) {
      throw isExpiry(error) ? this.expire(error) : error;
    }
  }

  protected delivered(item: Item): void {
    this.ranks.set(item, ++this.deliveredRank);
    this.held = { item, from_cursor: this.deliveredCursor };
    this.deliveredCursor = item.cursor;
  }

  protected override processed(item: Item): void {
    this.held = undefined;
    const cursor = this.isManual ? undefined : this.advance(item);
    if (cursor !== undefined && this.sub !== undefined) this.connection.send({ op: 'ack', sub: this.sub, cursor });
  }

  protected override lose(error: TidegateError): void {
    // Another member may get the partitions now.
    this.buffer = [];
    super.lose(isExpiry(error) ? this.expire(error) : error);
  }

  /** Notes that an item is processed, and returns the cursor to commit. The position never moves back. */
  private advance(item: Item): string | undefined {
    const rank = this.ranks.get(item);
    if (rank === undefined) return undefined;
    if (rank > this.ackedRank) [this.ackedRank, this.cursor] = [rank, item.cursor];
    return this.cursor;
  }

  /** Prepares a join without a cursor, and returns the error as a retryable one. */
  private expire(cause: unknown): TidegateError {
    this.cursor = undefined;
    this.ranks = new WeakMap();
    this.expiries++;
    return new TidegateError('unknown-member', 'the member is rejoining its group', true, { cause });
  }
}

function isExpiry(error: unknown): boolean {
  return error instanceof TidegateError && error.code === 'unknown-member';
}
