// Sends calls over HTTP: to one server after the other, with a token, and again while that is safe.

import { type Api, OPERATIONS } from './api.js';
import { isRetryable, ProblemError, TidegateError } from './errors.js';
import type { CallOptions, Operation } from './operation.js';
import type { Settings } from './options.js';
import { abortable, pauseMs, randomId, report, sleep } from './retry.js';

type Call = CallOptions & { path?: Record<string, string | number>; query?: Record<string, unknown>; body?: unknown };

/** The time that a server has to answer, after the wait that the request asks for. */
const ANSWER_MS = 35_000;
/** If a last attempt has less time than this, its timeout says less than the error before it. */
const SHORT_ATTEMPT_MS = 1_000;
/** The address may later belong to a new cluster, which would never reach an old metadata version. */
const VERSION_MS = 10_000;
/** The errors of Node after which nothing was sent. A browser does not tell. */
const UNSENT = ['ECONNREFUSED', 'ENOTFOUND', 'EHOSTUNREACH', 'UND_ERR_CONNECT_TIMEOUT'];

export function apiOf(settings: Settings): Api {
  const calls = Object.entries(OPERATIONS).map(([name, operation]) => [name, (call?: Call) => send(settings, operation, call)]);
  return Object.fromEntries(calls);
}

/** Returns the body of the answer. Throws the last error if no attempt succeeds in time. */
export async function send(settings: Settings, operation: Operation, call: Call = {}): Promise<unknown> {
  const [method, , retry, , bodyType = 'application/json'] = operation;
  const { body, signal = new AbortController().signal } = call;
  const given = Object.entries(call.headers ?? {}).filter(([, value]) => value !== undefined);
  const headers = Object.fromEntries(given.map(([name, value]) => [name.toLowerCase(), String(value)]));
  if (retry === 'key' && !headers['producer-id']) headers['idempotency-key'] ??= randomId();
  if (body !== undefined) headers['content-type'] ??= bodyType;

  const isEncoded = body === undefined || typeof body === 'string' || body instanceof Uint8Array;
  const request = { method, headers, body: (isEncoded ? body : JSON.stringify(body)) as BodyInit | undefined };
  const target = targetOf(operation, call);
  const waitMs = Number((body as Call['query'])?.max_wait_ms ?? call.query?.max_wait_ms ?? 0);

  // Timers stand still while a computer sleeps, but the node forgets the key. So this is the wall clock.
  const end = Date.now() + settings.timeoutMs + waitMs;
  let isUnclear = false;
  let earlier: TidegateError | undefined;
  for (let failures = 0; ; failures++) {
    signal.throwIfAborted();
    const isShort = end - Date.now() < SHORT_ATTEMPT_MS;
    try {
      const limitMs = Math.min(end - Date.now(), (call.answerMs ?? ANSWER_MS) + waitMs);
      return await attempt(settings, operation, { ...call, signal }, target, request, limitMs);
    } catch (error) {
      if (signal.aborted) throw signal.reason;
      if (isUnclear && method === 'DELETE' && error instanceof ProblemError && error.problem.status === 404) return undefined;
      if (error instanceof TidegateError) error.mayHaveEffect = isUnclear ||= error.mayHaveEffect;
      if (!isRetryable(error) || (retry === 'never' && isUnclear) || settings.retries === false) throw error;
      if (earlier && isShort && error.code === 'timeout') throw Object.assign(earlier, { mayHaveEffect: isUnclear });
      earlier = error;

      const pause = pauseMs(settings, error, failures);
      if (Date.now() + pause >= end) throw error;
      report(settings, error);
      await sleep(pause, signal);
      if (Date.now() >= end) throw error;
    }
  }
}

function targetOf([, template]: Operation, { path = {}, query = {} }: Call): string {
  const target = template.replace(/{(\w+)}/g, (_, name: string) => {
    const text = String(path[name] ?? '');
    if (/^\.{0,2}$/.test(text)) throw new TypeError(`'${text}' is not a valid ${name}`);
    return encodeURIComponent(text);
  });
  const pairs = Object.entries(query).flatMap(([name, value]) => [value ?? []].flat().map((one) => [name, String(one)]));
  return pairs.length > 0 ? `${target}?${new URLSearchParams(pairs)}` : target;
}

async function attempt(
  settings: Settings,
  operation: Operation,
  call: Call & { signal: AbortSignal },
  target: string,
  request: RequestInit & { headers: Record<string, string> },
  limitMs: number,
): Promise<unknown> {
  const { servers, tokens, metadata, fetch = globalThis.fetch } = settings;
  const stop = new AbortController();
  const abort = () => stop.abort(new TidegateError('timeout', 'no answer has come in time', true));
  const timer = setTimeout(abort, limitMs);
  call.signal.addEventListener('abort', abort);

  const known = tokens.present;
  const server = servers.current;
  let token = known;
  let isSent = false;
  try {
    token ??= await abortable(tokens.renew(), stop.signal);
    const headers = { ...request.headers };
    // Compressing costs more time than it saves between servers. A browser drops this header.
    headers['accept-encoding'] ??= 'identity';
    if (token) headers.authorization ??= `Bearer ${token}`;
    if (Date.now() < metadata.until) headers['metadata-version'] = String(metadata.version);

    isSent = true;
    const response = await fetch(server + target, { ...request, headers, redirect: 'manual', signal: stop.signal });
    return await read(settings, operation, call, response);
  } catch (cause) {
    const error = cause instanceof TidegateError ? cause : unreachable(server, cause);
    if (error.code === 'timeout') error.mayHaveEffect = isSent;
    const status = error instanceof ProblemError ? error.problem.status : 503;
    if (status >= 500) servers.skip(server);
    if (status !== 401 || !tokens.canRenew) throw error;

    tokens.forget(token);
    const mayHelp = known !== undefined || (error as ProblemError).problem.reason === 'expired';
    throw Object.assign(error, { retryable: mayHelp });
  } finally {
    clearTimeout(timer);
    call.signal.removeEventListener('abort', abort);
  }
}

export function unreachable(server: string, cause: unknown): TidegateError {
  const inner = (cause as { cause?: { code?: string; message?: string } })?.cause;
  const error = new TidegateError('unreachable', `${server}: ${inner?.message || cause}`, !inner?.code?.includes('CERT'), { cause });
  error.mayHaveEffect = !UNSENT.includes(inner?.code ?? '');
  return error;
}

async function read({ metadata }: Settings, [, , , returnsJson]: Operation, call: Call, response: Response): Promise<unknown> {
  const { ok, status, headers } = response;
  // The next node waits for this version, so it knows what this one has created.
  const version = Number(headers.get('metadata-version'));
  if (version > 0 && (version > metadata.version || Date.now() >= metadata.until)) {
    Object.assign(metadata, { version, until: Date.now() + VERSION_MS });
  }

  if (status === 204) return undefined;
  if (ok && !returnsJson) return returnsJson === undefined ? response : new Uint8Array(await response.arrayBuffer());
  const type = headers.get('content-type') ?? 'no content';
  const text = await response.text();

  let cause: unknown;
  try {
    if (ok) return (call.parse ?? JSON.parse)(text);
    if (type.startsWith('application/problem+json')) throw new ProblemError(JSON.parse(text));
  } catch (error) {
    if (error instanceof ProblemError && error.code) throw error;
    cause = error;
  }

  const retryable = status >= 500 || status === 408 || status === 429;
  const error = new TidegateError('bad-answer', `the answer is ${status} with ${type}; is a proxy in between?`, retryable, { cause });
  error.mayHaveEffect = status < 400 || status >= 500;
  throw error;
}
