// Starts the nodes, and runs the parts that the arguments name. Usage: check.mjs TIDEGATE FOLDER [PART]…

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { CLIENTS, until } from './clients.mjs';

const CORE_TESTS = 250;
const PARTITIONS = [0, 1, 2, 3];
const [tidegate, folder, ...chosen] = process.argv.slice(2);
const running = new Set();
process.on('exit', () => running.forEach((child) => child.kill('SIGKILL')));
setTimeout(() => assert.fail('the check has taken 20 minutes'), 1_200_000);

async function freeAddresses(count) {
  const holders = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(holders.map((holder) => once(holder, 'listening')));
  const addresses = holders.map((holder) => `127.0.0.1:${holder.address().port}`);
  await Promise.all(holders.map((holder) => once(holder.close(), 'close')));
  return addresses;
}

async function startNodes(name, count) {
  const addresses = await freeAddresses(2 * count);
  const voters = addresses.slice(count).map((address, index) => `${index + 1}@${address}`);
  const nodes = addresses.slice(0, count).map((address, index) => {
    const settings = [
      `node.id=${index + 1}`,
      `listeners=CLIENT://${address},PEER://${addresses[count + index]}`,
      `controller.quorum.voters=${voters}`,
      'cluster.secret=a-secret-for-this-check-only-0123456789',
      'cors.origins=https://example.com',
      'auto.leader.rebalance.enable=false',
    ];
    const words = ['serve', '--data-dir', `${folder}/${name}-${index + 1}`, ...settings.map((it) => `--set=${it}`)];
    const node = { url: `http://${address}` };
    node.start = () => running.add((node.child = spawn(tidegate, words, { stdio: 'ignore' })));
    node.kill = () => (node.child.kill('SIGKILL'), once(node.child, 'exit'));
    node.start();
    return node;
  });
  await Promise.all(nodes.map(({ url }) => until(url, () => fetch(`${url}/readyz`).then((it) => it.ok, () => false))));
  return nodes;
}

async function call(url, method, path, body) {
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(`${url}/v1/${path}`, { method, headers, body: JSON.stringify(body) });
  assert(response.ok, `${method} ${path}: ${await response.clone().text()}`);
  return response.json().catch(() => undefined);
}

/** Makes the first of `replicas` the leader of every partition, with all replicas in sync. */
async function lead(url, replicas) {
  await call(url, 'PUT', 'stream/first');
  await call(url, 'POST', 'reassignments', {
    partitions: PARTITIONS.map((partition) => ({ topic: 'streams', partition, replicas })),
  });
  await until(`node ${replicas[0]} leads`, async () => {
    await call(url, 'POST', 'leader-elections', { kind: 'preferred' });
    const { partitions } = await call(url, 'GET', 'topics/streams');
    return partitions.every((it) => it.leader === replicas[0] && it.in_sync_replicas.length === replicas.length);
  });
}

async function runSuite(title, url) {
  const report = `${folder}/report.json`;
  const words = ['run', 'suite.test.mjs', '-t', '^(?!Fork - |Reserved subscription)', '--testTimeout', '50000'];
  const vitest = spawn('node_modules/.bin/vitest', [...words, '--reporter', 'json', '--outputFile', report], {
    env: { ...process.env, SUITE_URL: url },
    stdio: 'ignore',
  });
  await once(vitest, 'exit');

  const tests = JSON.parse(readFileSync(report)).testResults.flatMap((file) => file.assertionResults);
  for (const test of tests.filter((it) => it.status === 'failed')) {
    console.log(`failed: ${test.fullName}: ${test.failureMessages[0].split('\n')[0]}`);
  }
  const passed = tests.filter((it) => it.status === 'passed').length;
  console.log(`${title}: ${passed} of ${CORE_TESTS} core tests passed`);
  assert.equal(passed, CORE_TESTS);
}

/** Kills the leader when all clients are in the middle of their writes. They talk to another node. */
async function runClients(nodes, killsController) {
  const { controller } = await call(nodes[0].url, 'GET', 'cluster');
  const [leader, own, third] = [0, 1, 2].map((step) => ((controller + step - (killsController ? 1 : 0)) % 3) + 1);
  const { url } = nodes[own - 1];
  await lead(url, [leader, own, third]);

  let waiting = Object.keys(CLIENTS).length;
  let hasBegun = 0;
  let kill;
  const killed = new Promise((resolve) => (kill = resolve)).then(() => nodes[leader - 1].kill());
  // Each client writes until it has made enough progress after the kill.
  const run = async ([name, client]) => {
    const begun = () => ++hasBegun === waiting && kill();
    const count = await client({ url, name: `${leader}-${Date.now()}-${name.replace(/\W/g, '')}`, begun, killed });
    console.log(`${name}: ${count} messages exactly once; the killed leader was ${killsController ? '' : 'not '}the controller`);
  };
  await Promise.all(Object.entries(CLIENTS).map(run));
  nodes[leader - 1].start();
}

const PARTS = {
  'one-node': [1, ([node]) => runSuite('one node', node.url)],
  follower: [3, (nodes) => lead(nodes[2].url, [1, 2, 3]).then(() => runSuite('through a follower', nodes[2].url))],
  clients: [
    3,
    async (nodes) => {
      await runClients(nodes, false);
      await Promise.all(nodes.map(({ url }) => until(url, () => fetch(`${url}/readyz`).then((it) => it.ok, () => false))));
      await runClients(nodes, true);
    },
  ],
};

for (const name of chosen.length > 0 ? chosen : Object.keys(PARTS)) {
  const [count, run] = PARTS[name];
  const nodes = await startNodes(name, count);
  await run(nodes);
  await Promise.all(nodes.map((node) => node.kill()));
}
process.exit(0);
