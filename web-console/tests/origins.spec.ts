// Pages of other origins, while the administrator is signed in to the console in the same browser.
//
// A page on another port of the node's host is of the same site, so the browser sends the cookie in spite of `SameSite`.

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test as base, expect, type Page } from '@playwright/test';
import { guardedSite, OTHER_TOPIC, RECORD, startSession, TOPIC } from './accounts';
import type { Site } from './site';

type Origins = { sameSite: string; crossSite: string };

const test = base.extend<{ origins: Origins; start: (config: object) => Promise<Site> }>({
  origins: async ({}, use) => {
    const server = createServer((_, response) => response.writeHead(200, { 'Content-Type': 'text/html' }).end('<!doctype html><body>'));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const { port } = server.address() as AddressInfo;
    await use({ sameSite: `http://127.0.0.1:${port}`, crossSite: `http://localhost:${port}` });
    server.close().closeAllConnections();
  },
  start: async ({ page }, use) => {
    let site: Site | undefined;
    await use(async (config) => {
      site = await guardedSite(config);
      await startSession(page, site.url, site.key);
      return site;
    });
    await site?.close();
  },
});

/** Runs in a page. Tries each way to read and to change, and returns all that the page has learnt, by way. */
async function attack({ url, topic }: { url: string; topic: string }): Promise<Record<string, string>> {
  const [records, value] = [`${url}/v1/topics/${topic}/records`, `${url}/v1/topics/${topic}/partitions/0/records/0`];
  const body = '{"records":[{"text":"forged="}]}';
  const headers = { 'Content-Type': 'application/json' };
  const request = (target: string, init: RequestInit = {}) =>
    fetch(target, { credentials: 'include', ...init }).then((response) => response.text(), String);
  const event = (target: EventTarget, ...types: string[]) =>
    new Promise<string>((resolve) => types.forEach((type) => target.addEventListener(type, () => resolve(type))));
  const add = <Tag extends keyof HTMLElementTagNameMap>(tag: Tag, fields: object) =>
    document.body.appendChild(Object.assign(document.createElement(tag), fields));
  const frameText = async (frame: HTMLIFrameElement) => (await event(frame, 'load'), frame.contentDocument?.body.textContent ?? '');
  const tag = (name: 'img' | 'script' | 'object', fields: object) => event(add(name, fields), 'load', 'error');
  const ways: Record<string, () => Promise<string>> = {
    list: () => request(`${url}/v1/topics`),
    value: () => request(value),
    whoami: () => request(`${url}/v1/security/whoami`),
    post: () => request(records, { method: 'POST', body, headers }),
    plainPost: () => request(records, { method: 'POST', body }),
    noCorsPost: () => request(records, { method: 'POST', body, mode: 'no-cors' }),
    // With this policy the origin is `null`.
    hiddenPost: () => request(records, { method: 'POST', body, mode: 'no-cors', referrerPolicy: 'no-referrer' }),
    noCorsGet: () => request(value, { mode: 'no-cors' }),
    mint: () => request(`${url}/v1/security/tokens`, { method: 'POST', headers, body: '{}' }),
    ticket: () => request(`${url}/v1/security/tickets`, { method: 'POST', headers, body: `{"path":"/v1/topics/${topic}/stream"}` }),
    form: () => {
      const frame = add('iframe', { name: 'answer' });
      const form = add('form', { action: records, method: 'POST', enctype: 'text/plain', target: 'answer' });
      // The browser joins the two by `=`, which gives the JSON.
      const [name, value] = body.split('=');
      form.append(Object.assign(document.createElement('input'), { name, value }));
      form.submit();
      return frameText(frame);
    },
    socket: () =>
      new Promise((resolve) => {
        const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`, 'tidegate.v1.json');
        const frames = [
          { op: 'hello' },
          { op: 'subscribe', id: 1, sub: 1, topic, from: { at: 'earliest' }, credit: { records: 9, bytes: 9_999 } },
        ];
        let heard = '';
        socket.onopen = () => frames.forEach((frame) => socket.send(JSON.stringify(frame)));
        socket.onmessage = ({ data }) => (heard += data).includes('"op":"records"') && socket.close();
        socket.onclose = () => resolve(heard);
      }),
    events: () =>
      new Promise((resolve) => {
        const source = new EventSource(`${url}/v1/topics/${topic}/stream?at=earliest`, { withCredentials: true });
        source.onmessage = ({ data }) => data.includes('"op":"records"') && (source.close(), resolve(data));
        source.onerror = () => (source.close(), resolve(''));
      }),
    img: () => tag('img', { src: value }),
    script: () => tag('script', { src: `${url}/v1/topics/${topic}` }),
    frame: () => frameText(add('iframe', { src: value })),
    console: () => frameText(add('iframe', { src: `${url}/console/topics` })),
    // Whether a tag loads must not depend on whether a name exists.
    existing: () => tag('object', { data: `${url}/v1/topics/${topic}` }),
    missing: () => tag('object', { data: `${url}/v1/topics/missing` }),
    remove: () => request(`${url}/v1/topics/${topic}`, { method: 'DELETE' }),
    signOut: () => request(`${url}/v1/security/session`, { method: 'DELETE' }),
  };
  const learnt: Record<string, string> = {};
  for (const [name, way] of Object.entries(ways)) learnt[name] = await way();
  return learnt;
}

const SECRETS = /secret-|User:admin|tg_|expires_at|"ready"/;
/** What an attack could change. */
const state = (site: Site) => Promise.all([site.content(TOPIC), site.call('GET', '/v1/security/tokens')]);

async function attackFrom(page: Page, origin: string, site: Site) {
  await page.goto(origin);
  return page.evaluate(attack, { url: site.url, topic: TOPIC });
}

const CORS: Record<string, (origins: Origins) => object> = {
  'without CORS': () => ({}),
  'with CORS for all': () => ({ 'cors.origins': '*' }),
  'with CORS for it': (origins) => ({ 'cors.origins': Object.values(origins).join() }),
};

for (const [name, config] of Object.entries(CORS)) {
  test(`a foreign page gets nothing and changes nothing, ${name}`, async ({ page, origins, start }) => {
    const site = await start(config(origins));
    const before = await state(site);
    for (const origin of Object.values(origins)) {
      site.answers.length = 0;
      const learnt = await attackFrom(page, origin, site);
      expect.soft(JSON.stringify(learnt), origin).not.toMatch(SECRETS);
      expect.soft(learnt.existing, origin).toBe(learnt.missing);
      // The node itself refuses. A response that only the browser hides still tells its status, its size and its time.
      const served = site.answers.filter((it) => !/^(40[13] |\d+ OPTIONS |200 GET \/console\/)/.test(it));
      expect.soft(served, origin).toEqual([]);
      expect(site.answers.length).toBeGreaterThan(10);
      expect(await state(site), origin).toEqual(before);
    }
    expect((await page.request.get(`${site.url}/v1/security/whoami`)).status()).toBe(200);
  });
}

// Over plain HTTP to another host than loopback, a browser sends no `Sec-Fetch-Site`. The node then takes a tag's request for its own.
test.describe('over plain HTTP', () => {
  async function attackFromSibling(page: Page, { sameSite }: Origins, site: Site) {
    const at = (url: string, name: string) => url.replace('127.0.0.1', `${name}.example.test`);
    const context = page.context();
    await context.addCookies((await context.cookies()).map((cookie) => ({ ...cookie, domain: 'node.example.test' })));
    expect((await page.goto(at(`${site.url}/v1/security/whoami`, 'node')))?.status()).toBe(200);
    await page.goto(at(sameSite, 'sibling'));
    return page.evaluate(attack, { url: at(site.url, 'node'), topic: TOPIC });
  }
  const config = { 'allowed.hosts': 'node.example.test' };

  test('a page of the same site reads nothing and changes nothing', { tag: '@quick' }, async ({ page, origins, start }) => {
    const site = await start(config);
    const before = await state(site);
    expect(JSON.stringify(await attackFromSibling(page, origins, site))).not.toMatch(SECRETS);
    expect(await state(site)).toEqual(before);
  });

  test('a page of the same site does not learn whether a topic exists', async ({ page, origins, start }) => {
    const learnt = await attackFromSibling(page, origins, await start(config));
    expect(learnt.existing).toBe(learnt.missing);
  });
});

test('the same requests work for a page in auth.cookie.origins', async ({ page, origins: { sameSite }, start }) => {
  const site = await start({ 'cors.origins': sameSite, 'auth.cookie.origins': sameSite });
  const learnt = await attackFrom(page, sameSite, site);
  for (const way of ['value', 'socket', 'events']) expect.soft(learnt[way], way).toContain(RECORD);
  expect(learnt.list).toContain(OTHER_TOPIC);
  expect(learnt.mint).toContain('tg_');
  expect(site.answers).toContain(`200 POST /v1/topics/${TOPIC}/records`);
  await expect(site.content(TOPIC)).rejects.toThrow('topic-not-found');
});

type Tailing = { url: string; topic: string; token: string; way: string };

/** Runs in a page. Returns the first frame with records, or the refusal. */
async function tail({ url, topic, token, way }: Tailing): Promise<string> {
  const isLast = (text: string) => /"op":"(records|error)"/.test(text);
  if (way === 'ticket') {
    const path = `/v1/topics/${topic}/stream`;
    const headers = { Authorization: `Bearer ${token}`, 'Content-Type': 'application/json' };
    const made = await (await fetch(`${url}/v1/security/tickets`, { method: 'POST', headers, body: JSON.stringify({ path }) })).json();
    const source = new EventSource(`${url}${path}?at=earliest&ticket=${made.ticket}`);
    return new Promise<string>((resolve) => {
      source.onmessage = ({ data }) => isLast(data) && resolve(data);
      source.onerror = () => resolve('refused');
    }).finally(() => source.close());
  }
  const protocols = ['tidegate.v1.json', ...(way === 'subprotocol' ? [`bearer.${token}`] : [])];
  const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`, protocols);
  const frames = [
    { op: 'hello', token: way === 'hello' ? token : undefined },
    { op: 'subscribe', id: 1, sub: 1, topic, from: { at: 'earliest' }, credit: { records: 9, bytes: 9_999 } },
  ];
  socket.onopen = () => frames.forEach((frame) => socket.send(JSON.stringify(frame)));
  return new Promise<string>((resolve) => {
    socket.onmessage = ({ data }) => isLast(data) && resolve(data);
    socket.onclose = () => resolve('closed');
  }).finally(() => socket.close());
}

test('a page of a listed origin tails one topic with a scoped token, whatever cookie the browser has', async ({ page, origins, start }) => {
  const site = await start({ 'cors.origins': Object.values(origins).join() });
  const scope = { actions: ['read'], topics: [{ name: TOPIC }] };
  const { token, created_at, expires_at } = await site.call('POST', '/v1/security/tokens', { scope });
  expect(expires_at - created_at).toBe(600_000);
  for (const origin of Object.values(origins)) {
    await page.goto(origin);
    for (const way of ['subprotocol', 'hello', 'ticket']) {
      const first = (topic: string) => page.evaluate(tail, { url: site.url, topic, token, way });
      expect.soft(await first(TOPIC), `${origin} ${way}`).toContain(RECORD);
      expect.soft(await first(OTHER_TOPIC), `${origin} ${way}`).toMatch(way === 'ticket' ? 'refused' : '"forbidden"');
    }
  }
});
