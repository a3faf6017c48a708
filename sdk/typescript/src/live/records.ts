// Fetches records over HTTP when they are too large for a WebSocket message.

import type { Settings } from '../options.js';
import { fetchOne } from '../records.js';
import type { Records } from './frames.js';

/** Replaces the omitted records of a frame. A record that was deleted in the meantime stays omitted. */
export async function fetchOmitted(settings: Settings, frame: Records, encoding: string, signal: AbortSignal): Promise<void> {
  for (const [index, { omitted, partition, offset }] of frame.records.entries()) {
    const record = omitted && (await fetchOne(settings, { topic: frame.topic, partition }, offset, encoding, signal));
    if (record) frame.records[index] = record;
  }
}
