// A subscription that reads a topic over the WebSocket, without a consumer group.

import type { Connection } from './connection.js';
import { Feed, NO_CREDIT } from './feed.js';
import type { ClientFrame, Item, Start, SubscribeFields } from './frames.js';

export class Subscription extends Feed {
  private position = '';

  constructor(connection: Connection, readonly topic: string, private readonly fields: SubscribeFields, onClose: (feed: Feed) => void) {
    super(connection, fields, onClose);
  }

  /** The position after the last item delivered to the application. Pass `from: { cursor }` to resume there. */
  get cursor(): string {
    return this.position;
  }

  /** Discards the buffered items and continues at `to`. If the node rejects the seek, the position is unchanged. */
  async seek(to: Start): Promise<void> {
    while (this.attaching) await this.attaching.catch(() => {});
    // The node is ahead of the program. Without a new attachment, the partitions that `to` does not name would lose
    // their buffered items.
    await this.attach(async (sub) => {
      this.position = await this.requestCursor({ op: 'seek', sub, to });
    });
  }

  protected async open(sub: number): Promise<void> {
    const from = this.position ? { cursor: this.position } : this.fields.from;
    const first = await this.requestCursor({ ...this.fields, op: 'subscribe', sub, topic: this.topic, from, credit: NO_CREDIT });
    this.position ||= first;
  }

  protected delivered(item: Item): void {
    this.position = item.cursor;
  }

  private async requestCursor(frame: ClientFrame): Promise<string> {
    return ((await this.connection.request(frame, this.stop.signal)) as { cursor: string }).cursor;
  }
}
