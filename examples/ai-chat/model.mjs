// The model: by default a fake one that needs no network. With MODEL_URL, any server with OpenAI's chat completions API.

import { createInterface } from 'node:readline';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';

const { MODEL_URL, MODEL_NAME, MODEL_KEY } = process.env;
const FAKE_WORDS = 150;
const FAKE_PAUSE_MS = 80;

async function* fakeAnswer(question) {
  yield `You asked "${question}". I can only count:`;
  for (let number = 1; number <= FAKE_WORDS; number++) {
    await sleep(FAKE_PAUSE_MS);
    yield ` ${number}`;
  }
}

async function* realAnswer(question) {
  const response = await fetch(`${MODEL_URL}/chat/completions`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', authorization: `Bearer ${MODEL_KEY}` },
    body: JSON.stringify({ model: MODEL_NAME, stream: true, messages: [{ role: 'user', content: question }] }),
  });
  if (!response.ok) throw new Error(`the model has responded with status ${response.status}`);

  for await (const line of createInterface(Readable.fromWeb(response.body))) {
    const text = line.startsWith('data: {') && JSON.parse(line.slice('data: '.length)).choices[0]?.delta.content;
    if (text) yield text;
  }
}

/** Yields the answer to a question, piece by piece. */
export const answer = MODEL_URL ? realAnswer : fakeAnswer;
