// Copies records to a topic. After a failure it continues with the request that failed, so each record is written once.

import { isProblem, isRetryable, randomKey, type SearchTopic } from '../api';
import { encode, fetchRow, parseId, produce, type Row, search } from './record';

/** One record, these records, or all that a search finds. */
export type Source = { id: string } | { rows: Row[] } | { request: SearchTopic };
export type Options = { target: string; keepsTimestamps: boolean; keepsPartitions: boolean };

/** A partition's records in one request must fit into one batch (1 MiB by default), at up to 3 bytes a character. */
const REQUEST_CHARACTERS = 256 << 10;
const REQUEST_RECORDS = 1_000;
const TRIES = 5;

export class Replay {
  written = 0;
  /** Records that were deleted before they could be read. */
  missing = 0;
  /** The request for the first rows. It must be retried unchanged until its outcome is known. */
  pending?: { target: string; records: string[]; key: string };
  /** The records that are not written yet, and the search for more. */
  private rows: Row[] = [];
  private request?: SearchTopic;

  constructor(
    private readonly topic: string,
    source: Source,
  ) {
    if ('rows' in source) this.rows = [...source.rows];
    if ('id' in source) this.rows = [{ ...parseId(source.id), timestamp: 0, omitted: { bytes: 0, href: '' } }];
    if ('request' in source) this.request = { ...source.request, order: 'oldest', max_records: REQUEST_RECORDS };
  }

  /** Runs until all is written or `signal` is aborted. Can be called again after an error, also with other options. */
  async run(options: Options, signal: AbortSignal, onProgress: () => void) {
    for (let failures = 0; !signal.aborted && (this.rows.length > 0 || this.request); onProgress()) {
      try {
        await (this.rows[0] && !this.rows[0].omitted ? this.write(options) : this.read());
        failures = 0;
      } catch (error) {
        if (!isRetryable(error) || ++failures >= TRIES) throw error;
        await new Promise((resolve) => setTimeout(resolve, 250 * 2 ** failures));
      }
    }
  }

  private async read() {
    if (this.rows[0]) {
      const row = await fetchRow(this.topic, this.rows[0]);
      this.rows.splice(0, 1, ...(row ? [row] : []));
      this.missing += row ? 0 : 1;
    } else if (this.request) {
      // The ranges end where the topic ended at the first request, so a replay into the same topic ends too.
      const { records, ranges } = await search(this.topic, this.request);
      this.rows = records;
      this.request = ranges.length > 0 ? { ...this.request, ranges, key_partition_only: undefined } : undefined;
    }
  }

  private async write(options: Options) {
    const isFirstTry = !this.pending;
    const { target, records, key } = (this.pending ??= { target: options.target, records: this.encodeFirst(options), key: randomKey() });
    try {
      await produce(target, records, key);
    } catch (error) {
      if (isFirstTry && isProblem(error) && error.side_effects === 'none') this.pending = undefined;
      throw error;
    }
    this.rows.splice(0, records.length);
    this.written += records.length;
    this.pending = undefined;
  }

  private encodeFirst({ keepsPartitions, keepsTimestamps }: Options): string[] {
    const records: string[] = [];
    let characters = 0;
    for (const { offset: _, partition, timestamp, omitted, ...content } of this.rows.slice(0, REQUEST_RECORDS)) {
      const record = encode({ ...content, ...(keepsPartitions && { partition }), ...(keepsTimestamps && { timestamp }) });
      if (omitted || ((characters += record.length) > REQUEST_CHARACTERS && records.length > 0)) break;
      records.push(record);
    }
    return records;
  }
}
