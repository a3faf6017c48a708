// The page reads straight from the nodes. It keeps nothing, so a reload or a second tab simply reads the streams again.

import { stream } from '@durable-streams/client';
import { pause, throughAnyNode } from './nodes.mjs';

const user = new URLSearchParams(location.search).get('name') ?? 'ann';
const nodes = document.querySelector('[data-nodes]').dataset.nodes.split(',');
const anyNode = throughAnyNode(nodes);
const show = (error) => (document.querySelector('#problem').textContent = error.message);

async function post(action, body) {
  const response = await fetch(`/${action}/${encodeURIComponent(user)}`, { method: 'POST', body });
  if (!response.ok) throw new Error(await response.text());
  return response.text();
}

/** Passes each part of a stream to `receive`, until the stream is closed. `method` is `subscribeText` or `subscribeJson`. */
async function follow(name, token, method, receive) {
  let offset = '-1';
  let isClosed = false;
  while (!isClosed) {
    const url = `${nodes[0]}/v1/stream/${name}`;
    const response = await stream({ url, offset, live: 'sse', headers: { authorization: `Bearer ${token}` }, fetch: anyNode });
    await new Promise((resolve) => {
      response[method]((part) => {
        receive(part);
        offset = part.offset;
        isClosed = part.streamClosed;
        if (isClosed) resolve();
      });
      // The client gives up if its connection breaks, so the loop continues from the last offset.
      response.closed.catch(resolve);
    });
    if (!isClosed) await pause();
  }
}

function addQuestion({ question, answer }, token) {
  const [asked, answered] = ['question', 'answer writing'].map((className) => Object.assign(document.createElement('li'), { className }));
  asked.textContent = question;
  document.querySelector('ol').append(asked, answered);
  asked.scrollIntoView();
  follow(answer, token, 'subscribeText', ({ text }) => (answered.textContent += text))
    .catch(show)
    .finally(() => answered.classList.remove('writing'));
}

document.querySelector('h1').textContent = `Ask, ${user}`;
document.querySelector('form').onsubmit = (event) => {
  event.preventDefault();
  post('ask', event.target.question.value).catch(show);
  event.target.reset();
};

post('token')
  .then((token) => follow(`${user}/questions`, token, 'subscribeJson', ({ items }) => items.forEach((it) => addQuestion(it, token))))
  .catch(show);
