// A cluster of three processes. Each node has a loopback address of its own, so that it keeps its ports when it starts again.

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from '@playwright/test';
import { BINARY } from './site';

const IDS = [1, 2, 3];
const host = (node: number) => `127.${1 + (process.pid % 254)}.250.${node}`;
const [client, peer] = [(node: number) => `${host(node)}:21090`, (node: number) => `${host(node)}:21091`];

export class Nodes {
  /** The URL of node 1, which the tests never stop. */
  readonly url = `http://${client(1)}`;
  private readonly data = mkdtempSync(join(tmpdir(), 'tidegate-console-'));
  private readonly running = new Map<number, ChildProcess>();

  constructor() {
    process.on('exit', () => this.running.forEach((node) => node.kill('SIGKILL')));
  }

  /** Starts a node, and does not wait for it. */
  start(node: number) {
    const config = {
      'node.id': node,
      listeners: `CLIENT://${client(node)},PEER://${peer(node)}`,
      'log.dirs': join(this.data, String(node)),
      'controller.quorum.voters': IDS.map((id) => `${id}@${peer(id)}`).join(),
      'cluster.secret': 'the secret of the tests',
    };
    const settings = Object.entries(config).flatMap(([key, value]) => ['--set', `${key}=${value}`]);
    this.running.set(node, spawn(BINARY, ['serve', ...settings], { stdio: 'ignore' }));
  }

  /** Starts the nodes that are not running, and waits until all are online. */
  async startAll() {
    for (const node of IDS) if (!this.running.has(node)) this.start(node);
    await this.shows('/v1/cluster', { nodes: IDS.map(() => ({ state: 'online' })), voters: IDS });
  }

  async kill(node: number) {
    const child = this.running.get(node);
    this.running.delete(node);
    if (child?.kill('SIGKILL')) await once(child, 'exit');
  }

  async wipe(node: number) {
    await this.kill(node);
    rmSync(join(this.data, String(node)), { recursive: true });
  }

  async close() {
    await Promise.all(IDS.map((node) => this.kill(node)));
    rmSync(this.data, { recursive: true });
  }

  /** A request to node 1. Throws if it fails. */
  async call(method: string, path: string, body?: unknown): Promise<any> {
    const response = await fetch(this.url + path, { method, headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${text}`);
    return text && JSON.parse(text);
  }

  /** Waits until the response to a `GET` has these parts. */
  shows(path: string, parts: Record<string, unknown>) {
    return expect(async () => expect(await this.call('GET', path)).toMatchObject(parts)).toPass({ intervals: [50], timeout: 45_000 });
  }

  /** Creates a topic whose partitions have these replicas, each with the first one as its leader. */
  async create(topic: string, layout: number[][], config = {}) {
    await this.call('PUT', `/v1/topics/${topic}`, { partitions: layout.length, replication_factor: layout[0]!.length, config });
    const partitions = layout.map((replicas, partition) => ({ topic, partition, replicas }));
    await this.call('POST', '/v1/reassignments', { partitions });
    await this.shows(`/v1/topics/${topic}`, { partitions: layout.map((replicas) => ({ replicas, in_sync_replicas: replicas })) });
    await this.call('POST', '/v1/leader-elections', { kind: 'preferred' });
  }

  /** Writes each text to partition 0 with a request of its own. */
  async produce(topic: string, texts: string[]) {
    for (const text of texts) await this.call('POST', `/v1/topics/${topic}/records`, { records: [{ partition: 0, text }] });
  }
}
