// Runs script.ts against its own node. Usage: node run.mjs PATH_OF_TIDEGATE node|chromium [PART_OF_A_CASE_NAME]
// Ends with 75 if this machine has no Chromium.
//
// The script reaches the node through a proxy below /prefix, and asks for faults below /control. A second node, below /guarded, needs
// credentials.

import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, request as httpRequest } from 'node:http';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { pathToFileURL } from 'node:url';

const [HOST, PREFIX, GUARDED, TIME_MS] = ['127.0.0.1', '/prefix', '/guarded', 300_000];
const [binary, runtime, only = ''] = process.argv.slice(2);
if (!['node', 'chromium'].includes(runtime)) {
  console.error('usage: node run.mjs PATH_OF_TIDEGATE node|chromium [PART_OF_A_CASE_NAME]');
  process.exit(2);
}
const places = process.env.PATH.split(delimiter);
const chromium = ['chromium', 'google-chrome'].flatMap((name) => places.map((place) => join(place, name))).find(existsSync);
if (runtime === 'chromium' && !chromium) {
  console.error('Chromium is not installed');
  process.exit(75);
}

const folder = mkdtempSync(join(tmpdir(), 'tidegate-live-'));
const children = new Set();
/** The functions that cut the connections to the node. */
const cuts = new Set();
/** The process and the port of the node below each prefix. */
const [nodes, ports] = [{}, {}];
let output = '';

process.on('exit', () => {
  for (const child of children) process.kill(-child.pid, 'SIGKILL');
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1));
setTimeout(() => fail('the script has not ended in time'), TIME_MS);

function fail(why) {
  console.error(`${output}\n${why}`);
  process.exit(1);
}

/** Starts a program in its own process group, because Chromium has children. */
function start(program, args) {
  const child = spawn(program, args, { detached: true, stdio: ['ignore', 'pipe', 'pipe'], env: { ...process.env, TMPDIR: folder } });
  if (child.pid) children.add(child);
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (bytes) => (output = (output + bytes).slice(-8_000)));
  return child.on('exit', (code, signal) => {
    children.delete(child);
    if (!child.killed) fail(`${program} has ended with ${code ?? signal}`);
  });
}

async function startNode(prefix, ...args) {
  const node = (nodes[prefix] = start(binary, ['serve', '--data-dir', join(folder, prefix), '--listen', `${HOST}:0`, ...args]));
  const port = await new Promise((resolve) => {
    let said = '';
    const read = (bytes) => {
      said = said.slice(-100) + bytes;
      const found = said.match(/http:\/\/127\.0\.0\.1:(\d+)\D/);
      if (found) resolve(Number(found[1]));
    };
    for (const stream of [node.stdout, node.stderr]) stream.on('data', read);
  });
  while (!(await fetch(`http://${HOST}:${port}/readyz`)).ok) await new Promise((resolve) => setTimeout(resolve, 10));
  ports[prefix] = port;
}

const controls = {
  cut: () => cuts.forEach((cut) => cut()),
  async restart(signal) {
    nodes[PREFIX].kill(signal);
    const [code] = await once(nodes[PREFIX], 'exit');
    // Another process may get the port.
    delete ports[PREFIX];
    if (signal === 'SIGTERM' && code !== 0) fail(`the node has stopped with ${code}`);
    await startNode(PREFIX);
  },
  say: (line) => console.log(`${runtime}: ${line}`),
  end: (failure) => (failure ? fail(failure) : process.exit(0)),
};

function tie(near, far) {
  const cut = () => [near, far].forEach((it) => it.destroy());
  cuts.add(cut);
  far.on('error', cut);
  near.on('error', cut).on('close', () => cuts.delete(cut) && cut());
  return cut;
}

/** The port of the node that a URL of the proxy leads to, and the path there. */
function target(url) {
  const prefix = [PREFIX, GUARDED].find((it) => url.startsWith(it));
  return { port: ports[prefix], path: url.slice(prefix?.length) };
}

function forward(request, response) {
  const { method, headers, url } = request;
  const { port, path } = target(url);
  if (!port) return response.destroy();
  const far = httpRequest({ host: HOST, port, method, headers, path, agent: false });
  const cut = tie(response, far);
  request.pipe(far).on('response', (answer) => answer.on('error', cut).pipe(response.writeHead(answer.statusCode, answer.headers)));
}

function upgrade({ url, headers }, near) {
  const { port, path } = target(url);
  if (!port) return near.destroy();
  const far = connect({ host: HOST, port, noDelay: true });
  tie(near, far);
  far.write([`GET ${path} HTTP/1.1`, ...Object.entries(headers).map((it) => it.join(': ')), '\r\n'].join('\r\n'));
  near.pipe(far).pipe(near);
}

async function serve(request, response) {
  const { url } = request;
  const send = (type, body) => response.writeHead(200, { 'content-type': `${type}; charset=utf-8` }).end(body);
  if (url.startsWith(PREFIX) || url.startsWith(GUARDED)) return forward(request, response);
  if (url.startsWith('/control/')) return response.end(await controls[url.split('/')[2]](await text(request)));
  if (/^\/(src|src\/live|conformance)\/\w+\.js$/.test(url)) return send('text/javascript', readFileSync(join(folder, url)));
  if (url === '/main' || url === '/probe') return send('text/html', `<body><script type="module">${call('', url.slice(1))}</script>`);
  response.writeHead(404).end();
}

async function listen() {
  const server = createServer({ keepAliveTimeout: TIME_MS }, serve).on('upgrade', upgrade).listen(0, HOST);
  await once(server, 'listening');
  return `http://${HOST}:${server.address().port}`;
}

/** The source of a module that calls a function of the script. */
function call(root, name) {
  const guarded = { url: origin + GUARDED, key: readFileSync(join(folder, GUARDED, 'admin.token'), 'utf8').trim() };
  const setup = { origin, foreignOrigin, url: origin + PREFIX, guarded, only };
  return `import { ${name} } from ${JSON.stringify(`${root}/conformance/script.js`)}; await ${name}(${JSON.stringify(setup)});`;
}

const tsc = join(process.env.TIDEGATE_NODEJS ?? join(import.meta.dirname, '../../../.node'), 'node_modules/typescript/bin/tsc');
const compiled = spawnSync(process.execPath, [tsc, '--project', import.meta.dirname, '--outDir', folder], { stdio: 'inherit' });
if (compiled.status !== 0) fail('the script is not compiled; `.ci/setup node` installs the compiler');
writeFileSync(join(folder, 'package.json'), '{"type": "module"}');
await Promise.all([startNode(PREFIX), startNode(GUARDED, '--set', 'auth.required=true')]);
const [origin, foreignOrigin] = await Promise.all([listen(), listen()]);
if (runtime === 'node') {
  const flags = globalThis.WebSocket ? [] : ['--experimental-websocket'];
  start(process.execPath, [...flags, '--input-type=module', '--eval', call(pathToFileURL(folder), 'main')]);
} else {
  const unused = ['gpu', 'quic', 'background-networking', 'component-update', 'sync', 'dev-shm-usage', 'background-timer-throttling'];
  const flags = ['--headless', '--no-first-run', '--no-proxy-server', ...unused.map((it) => `--disable-${it}`)];
  // As root, Chromium starts only without its sandbox.
  if (process.getuid() === 0) flags.push('--no-sandbox');
  start(chromium, [...flags, `--user-data-dir=${join(folder, 'profile')}`, `${origin}/main`]);
}
