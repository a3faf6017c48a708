// A node that requires credentials, with resource names and a record that only authorized users may see.

import { expect, type Page } from '@playwright/test';
import { Site } from './site';

/** Each secret has the word `secret`. A caller that knows the first topic and the first group must not learn the others. */
export const [TOPIC, GROUP] = ['secret-topic-a', 'secret-group-a'];
export const [OTHER_TOPIC, OTHER_GROUP, RECORD] = ['secret-topic-b', 'secret-group-b', 'secret-record'];
export const QUEUE = 'secret-queue-a';
export const PASSWORD = 'pässwort: 密码';

export async function guardedSite(config = {}): Promise<Site> {
  const site = await Site.open({ 'auth.required': 'true', ...config });
  for (const topic of [TOPIC, OTHER_TOPIC]) {
    await site.create(topic);
    await site.produce(topic, [{ text: RECORD }]);
  }
  for (const group of [GROUP, OTHER_GROUP])
    await site.call('POST', `/v1/groups/${group}/offsets/reset`, { topics: [TOPIC, OTHER_TOPIC], at: 'earliest', dry_run: false });
  await site.call('PUT', `/v1/queues/${QUEUE}`, { topics: [OTHER_TOPIC], dead_letter_topic: '' });
  return site;
}

/** Makes a user who may read these topics, and returns a key of the user. */
export async function addUser(site: Site, name: string, topics: string[] = []): Promise<string> {
  await site.call('PUT', `/v1/security/users/${name}`, { password: PASSWORD });
  if (topics.length > 0) await site.call('PATCH', '/v1/security/acls', { add: topics.map((topic) => reading(name, topic)) });
  return (await site.call('POST', `/v1/security/users/${name}/keys`, {})).token;
}

export const reading = (user: string, name: string) => ({ principal: `User:${user}`, operation: 'read', resource_type: 'topic', name });

/** Gives the page's browser the cookie of a new session, and returns the session. */
export async function startSession(page: Page, url: string, token?: string): Promise<{ id: string }> {
  const response = await page.request.post(`${url}/v1/security/session`, { headers: { Authorization: `Bearer ${token}` } });
  expect(response.status()).toBe(201);
  return response.json();
}
