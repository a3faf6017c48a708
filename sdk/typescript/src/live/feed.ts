// The base class of subscriptions and group members: buffering, flow-control credit, and the iterator.
//
// A feed is *attached* while it is subscribed on the node. After losing its socket, a feed reattaches only when the
// application has consumed all buffered items and requests another. It therefore always resumes at the application's
// position, and each attachment starts with full credit.

import { isRetryable, TidegateError, ProblemError, SocketError } from '../errors.js';
import { parseValues } from '../records.js';
import { backoffMs, report, retry, sleep } from '../retry.js';
import type { Connection } from './connection.js';
import type { Credit, Item, NodeFrame, ReadFields } from './frames.js';
import { fetchOmitted } from './records.js';

/** Extra buffer capacity for items that use no credit, such as gaps. */
const FREE_ITEMS = 1_024;
export const NO_CREDIT: Credit = { records: 0, bytes: 0 };

export abstract class Feed implements AsyncIterable<Item> {
  /** The subscription id of the current attachment. */
  protected sub?: number;
  protected buffer: Item[] = [];
  protected readonly stop = new AbortController();
  protected attaching?: Promise<void>;
  /** A pending commit. The next item waits for it, because acknowledging that item would also commit this one. */
  protected committing?: Promise<unknown>;
  private readonly window: Credit;
  private readonly encoding: string;
  private readonly items = this.iterate();
  private isPaused = false;
  /** Thrown after the buffered items. */
  private failure?: unknown;
  /** How many attachments have ended with an error since records last arrived. */
  private problems = 0;
  private closing?: Promise<void>;
  private wake = () => {};

  constructor(protected readonly connection: Connection, { credit, encoding }: ReadFields, private readonly onClose: (feed: Feed) => void) {
    this.window = { records: credit?.records ?? 256, bytes: credit?.bytes ?? 256 << 10 };
    this.encoding = encoding ?? 'auto';
    if (!Object.values(this.window).every((it) => Number.isSafeInteger(it) && it > 0)) throw new RangeError('credit must be a positive integer');
  }

  /** Sends `subscribe` or `join`, without credit. */
  protected abstract open(sub: number): Promise<void>;
  /** Called when an item is handed to the application. */
  protected abstract delivered(item: Item): void;
  /** Called when the application requests the item after this one. */
  protected processed(_item: Item): void {}

  [Symbol.asyncIterator](): AsyncIterator<Item, void> {
    return this.items;
  }

  /** Stops the node from sending records, even after a reconnect. Buffered items are still delivered. */
  pause(): Promise<void> {
    this.isPaused = true;
    return this.control('pause', this.sub);
  }

  resume(): Promise<void> {
    this.isPaused = false;
    return this.control('resume', this.sub);
  }

  /** Ends the iteration and unsubscribes, like `break`. Never fails, and does not wait for a reconnect. */
  close(): Promise<void> {
    return (this.closing ??= this.unsubscribe());
  }

  /** Attaches a new feed. Fails with the node's problem, or with `timeout`. */
  static async start<F extends Feed>(feed: F): Promise<F> {
    const expire = () => feed.stop.abort(new TidegateError('timeout', 'the subscription did not start in time'));
    const timer = setTimeout(expire, feed.connection.settings.timeoutMs);
    try {
      await feed.attach();
      return feed;
    } catch (error) {
      void feed.close();
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  private async *iterate(): AsyncGenerator<Item, void> {
    const { settings } = this.connection;
    const { signal } = this.stop;
    try {
      while (!signal.aborted) {
        const item = this.buffer[0];
        const call = this.attaching ?? this.committing;
        if (call) {
          // Its caller gets the error.
          await call.catch(() => {});
        } else if (item) {
          if (item.op === 'records' && settings.fetchOmitted) await fetchOmitted(settings, item, this.encoding, signal);
          if (item !== this.buffer[0]) continue;
          this.buffer.shift();
          // The program may change the item.
          const cost = item.op === 'records' && { records: item.records.length, bytes: item.bytes ?? 0 };
          this.delivered(item);
          yield item;
          if (cost) this.grant(item.sub, cost);
          this.processed(item);
        } else if (this.failure) {
          throw this.failure;
        } else if (this.sub === undefined) {
          await this.attach();
        } else {
          await new Promise<void>((resolve) => (this.wake = resolve));
        }
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      await this.close();
    }
  }

  /**
   * Replaces the attachment and its buffer. `prepare` runs before the node gets credit. Only one call runs at a time.
   */
  protected attach(prepare?: (sub: number) => Promise<void>): Promise<void> {
    const { connection, stop } = this;
    this.reset();
    const attached = retry(connection.settings, stop.signal, async () => {
      if (this.failure) throw this.failure;
      if (this.problems > 0) await sleep(backoffMs(connection.settings, this.problems - 1), stop.signal);
      const sub = (this.sub = connection.addRoute({ receive: this.receive.bind(this), lose: this.lose.bind(this) }));
      try {
        await this.open(sub);
        await prepare?.(sub);
      } catch (error) {
        this.reset();
        throw error;
      }
      if (this.isPaused) connection.send({ op: 'pause', sub });
      this.grant(sub, this.window);
    });
    return (this.attaching = attached.finally(() => (this.attaching = undefined)));
  }

  /** The node has ended the attachment, or the socket has ended. */
  protected lose(error: TidegateError): void {
    this.detach();
    if (!error.retryable) {
      this.failure = error;
    } else if (!(error instanceof SocketError)) {
      this.problems++;
      report(this.connection.settings, error);
    }
  }

  private receive(frame: NodeFrame, text: string): void {
    switch (frame.op) {
      case 'records': {
        this.problems = 0;
        const { sub, cursor, scanned_records = 0, filter_errors = 0 } = frame;
        if (frame.records.length === 0) return this.push({ op: 'progress', sub, cursor, scanned_records, filter_errors });
        try {
          parseValues(this.connection.settings, frame.records, text);
        } catch (error) {
          this.failure = error;
          return this.release();
        }
        return this.push(frame);
      }
      case 'assign':
      case 'caught_up':
      case 'gap':
        return this.push(frame);
      case 'credit_needed': {
        const bytes = Math.max(0, frame.bytes - this.window.bytes);
        this.window.bytes += bytes;
        return this.grant(frame.sub, { records: 0, bytes });
      }
      case 'ok':
        // The response to `seek`. Buffered items belong to the old position.
        if (frame.cursor !== undefined) this.buffer = [];
        return;
      case 'error':
        // With an id, the request gets the error.
        if (frame.id === undefined) this.lose(new ProblemError(frame.problem));
    }
  }

  private push(item: Item): void {
    const last = this.buffer.at(-1);
    if (item.op === 'progress' && last?.op === 'progress') {
      item.scanned_records += last.scanned_records;
      item.filter_errors += last.filter_errors;
      this.buffer.pop();
    }
    if (this.buffer.push(item) >= 2 * this.window.records + FREE_ITEMS) this.release();
    this.wake();
  }

  private grant(sub: number | undefined, credit: Credit): void {
    if (sub !== undefined && sub === this.sub) this.connection.send({ op: 'credit', sub, ...credit });
  }

  private async control(op: 'pause' | 'resume' | 'unsubscribe', sub: number | undefined): Promise<void> {
    if (sub === undefined) return;
    await this.connection.request({ op, sub }).catch((error) => {
      if (sub === this.sub && !isRetryable(error)) throw error;
    });
  }

  private async unsubscribe(): Promise<void> {
    this.stop.abort(new TidegateError('closed', 'the subscription is closed'));
    this.buffer = [];
    if (this.attaching) this.release();
    await this.control('unsubscribe', this.detach());
    this.onClose(this);
  }

  protected reset(): void {
    this.release();
    this.buffer = [];
  }

  /** Ends the attachment, also on the node. */
  private release(): void {
    const sub = this.detach();
    if (sub !== undefined) this.connection.send({ op: 'unsubscribe', sub });
  }

  private detach(): number | undefined {
    const { sub } = this;
    if (sub !== undefined) this.connection.routes.delete(sub);
    this.sub = undefined;
    this.wake();
    return sub;
  }
}
