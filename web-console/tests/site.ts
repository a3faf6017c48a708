// A node behind a proxy with a path prefix. The proxy can drop responses.

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';

const [HOST, PREFIX] = ['127.0.0.1', '/prefix'];
export const BINARY = resolve(process.env.TIDEGATE ?? '../target/local/tidegate');

export class Site {
  readonly data = mkdtempSync(join(tmpdir(), 'tidegate-console-'));
  /** The proxy's URL, with the prefix. */
  url = '';
  /** The next request whose path matches is carried out, and its response is replaced by a 502. */
  loseAnswer?: RegExp;
  /** The administrator's key, if the node needs credentials. */
  key?: string;
  /** The status, the method and the target of each request that has passed the proxy, without sockets. */
  readonly answers: string[] = [];
  private port = 0;
  private node?: ChildProcess;
  private readonly proxy = createServer((from, to) => {
    if (!from.url?.startsWith(`${PREFIX}/`)) return void to.writeHead(404).end();
    const isLost = this.loseAnswer?.test(from.url);
    if (isLost) this.loseAnswer = undefined;
    const upstream = request({
      host: HOST,
      port: this.port,
      method: from.method,
      path: from.url.slice(PREFIX.length),
      headers: from.headers,
    });
    upstream.on('response', (answer) => {
      this.answers.push(`${answer.statusCode} ${from.method} ${upstream.path}`);
      if (isLost) return void (answer.resume(), to.writeHead(502).end());
      answer.on('error', () => to.destroy()).pipe(to.writeHead(answer.statusCode!, answer.headers));
    });
    from.pipe(upstream).on('error', () => (to.headersSent ? to.destroy() : to.writeHead(502).end()));
    to.on('close', () => to.writableFinished || upstream.destroy());
  }).on('upgrade', (from, socket) => {
    const headers = Object.entries(from.headers).map(([name, value]) => `${name}: ${value}\r\n`);
    const upstream = connect(this.port, HOST);
    upstream.write(`GET ${from.url!.slice(PREFIX.length)} HTTP/1.1\r\n${headers.join('')}\r\n`);
    socket.pipe(upstream).pipe(socket);
    for (const side of [socket, upstream]) side.on('error', () => {}).on('close', () => (socket.destroy(), upstream.destroy()));
  });

  private constructor(private readonly config: Record<string, string>) {}

  static async open(config = {}): Promise<Site> {
    const site = new Site(config);
    await once(site.proxy.listen(0, HOST), 'listening');
    site.url = `http://${HOST}:${(site.proxy.address() as AddressInfo).port}${PREFIX}`;
    process.on('exit', () => site.node?.kill('SIGKILL'));
    await site.start();
    return site;
  }

  /** The node's own URL. It changes at each start. */
  get direct() {
    return `http://${HOST}:${this.port}`;
  }

  /** Starts the node, and waits until it is ready. */
  async start() {
    const settings = Object.entries(this.config).flatMap(([key, value]) => ['--set', `${key}=${value}`]);
    const node = (this.node = spawn(BINARY, ['serve', '--data-dir', this.data, '--listen', `${HOST}:0`, ...settings]));
    let said = '';
    this.port = await new Promise((resolve, reject) => {
      const read = (bytes: Buffer) => {
        const found = /address +http:\/\/[\d.]+:(\d+)\n/.exec((said = said.slice(-2_000) + bytes));
        if (found) resolve(Number(found[1]));
      };
      for (const stream of [node.stdout, node.stderr]) stream.on('data', read);
      node.on('error', reject).on('exit', () => reject(new Error(said)));
    });
    if (this.config['auth.required']) this.key = readFileSync(join(this.data, 'admin.token'), 'utf8').trim();
  }

  async stop(signal: NodeJS.Signals = 'SIGKILL') {
    // Another test's node can get the port, and must not get our requests. Nobody listens on port 1.
    this.port = 1;
    if (this.node?.kill(signal)) await once(this.node, 'exit');
  }

  async close() {
    await this.stop();
    this.proxy.close().closeAllConnections();
    rmSync(this.data, { recursive: true });
  }

  /** A request to the node. A string is sent as it is. Throws if the request fails. */
  async call(method: string, path: string, body?: unknown, headers = {}): Promise<any> {
    const response = await fetch(this.direct + path, {
      method,
      headers: { 'Content-Type': 'application/json', ...(this.key && { Authorization: `Bearer ${this.key}` }), ...headers },
      body: typeof body === 'string' ? body : JSON.stringify(body),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${text}`);
    return text && response.headers.get('content-type') === 'application/json' ? JSON.parse(text) : text;
  }

  create(topic: string, partitions = 1, config = {}) {
    return this.call('PUT', `/v1/topics/${topic}`, { partitions, config });
  }

  produce(topic: string, records: unknown[]) {
    return this.call('POST', `/v1/topics/${topic}/records`, { records });
  }

  /** All records of a topic as JSON lines, without their places. */
  async content(topic: string, query = ''): Promise<string[]> {
    const lines: string = await this.call('GET', `/v1/topics/${topic}/export.ndjson?${query}`);
    return lines
      .split('\n')
      .slice(0, -1)
      .map((line) => line.replace(/^\{"partition":\d+,"offset":\d+,"timestamp":\d+,/, '{'));
  }

  /** Repeats `step` until the returned function is called. Failures are ignored, because tests restart the node. */
  repeat(pauseMs: number, step: () => Promise<unknown>): () => Promise<void> {
    let isOver = false;
    const loop = (async () => {
      while (!isOver) await Promise.all([step().catch(() => {}), setTimeout(pauseMs)]);
    })();
    return () => ((isOver = true), loop);
  }
}
