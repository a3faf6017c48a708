// The page of pages.rs. It follows the topic `t` at each URL, and logs lines `PAGE reader what;`.

const PATH = '/v1/topics/t/stream';
const say = (reader, what) => console.log(`PAGE ${reader} ${what};`);

function receive(reader, frame) {
  if (frame.op === 'caught_up') say(reader, 'ready');
  for (const record of frame.records ?? []) say(reader, `record ${record.value}`);
}

/** One EventSource, without any code for reconnecting. */
async function followEvents(reader, url, token) {
  let query = '';
  if (token) {
    const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
    const body = JSON.stringify({ path: PATH, reusable: true });
    const answer = await fetch(`${url}/v1/security/tickets`, { method: 'POST', headers, body });
    query = `?ticket=${(await answer.json()).ticket}`;
  }

  const source = new EventSource(url + PATH + query);
  source.onmessage = (event) => receive(reader, JSON.parse(event.data));
  source.onerror = () => say(reader, source.readyState === EventSource.CLOSED ? 'closed' : 'retry');
}

/** A socket that is opened again with the same token and the last cursor. */
function followSocket(reader, url, token, cursor) {
  const socket = new WebSocket(`${url.replace('http', 'ws')}/v1/ws`, ['tidegate.v1.json', ...(token ? [`bearer.${token}`] : [])]);
  socket.onopen = () => {
    socket.send(JSON.stringify({ op: 'hello' }));
    socket.send(JSON.stringify({ op: 'subscribe', sub: 0, topic: 't', from: cursor && { cursor } }));
  };
  socket.onmessage = (event) => {
    const frame = JSON.parse(event.data);
    cursor = frame.cursor ?? cursor;
    receive(reader, frame);
    if (frame.op !== 'error') return;
    if (frame.problem.retryable) socket.close();
    else say(reader, 'closed');
  };
  socket.onclose = () => setTimeout(() => followSocket(reader, url, token, cursor), 1000);
}

function main(urls, token) {
  for (const [way, url] of Object.entries(urls)) {
    followEvents(`events-${way}`, url, token);
    followSocket(`socket-${way}`, url, token);
  }
}
