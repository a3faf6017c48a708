// Sends HTTP requests: adds the token, fails over between servers, and retries when that is safe.

import { type Api, OPERATIONS } from './api.js';
import { isRetryable, ProblemError, TidegateError } from './errors.js';
import type { CallOptions, Operation } from './operation.js';
import { checkOptions, type Settings } from './options.js';
import { abortable, keyExpiry, pauseMs, randomId, report, sleep, Stopwatch } from './retry.js';

type Call = CallOptions & { path?: Record<string, string | number>; query?: Record<string, unknown>; body?: unknown };

/** How long a server has to respond, in addition to the request's `max_wait_ms`. */
const ANSWER_MS = 35_000;
/** If the last attempt had less time than this and timed out, the more informative previous error is thrown. */
const SHORT_ATTEMPT_MS = 1_000;
/**
 * How long a metadata version is sent with requests. The time is limited because the address may later belong to a new
 * cluster, which would never reach the old version.
 */
const VERSION_MS = 10_000;
/** Node.js error codes which mean that the request was never sent. Browsers do not report this. */
const UNSENT = ['ECONNREFUSED', 'ENOTFOUND', 'EHOSTUNREACH', 'UND_ERR_CONNECT_TIMEOUT'];

export function apiOf(settings: Settings): Api {
  const calls = Object.entries(OPERATIONS).map(([name, operation]) => [name, (call?: Call) => send(settings, operation, call)]);
  return Object.fromEntries(calls);
}

/** Returns the response body. Throws the last error if no attempt succeeds before the timeout. */
export async function send(settings: Settings, operation: Operation, call: Call = {}): Promise<unknown> {
  checkOptions(call, ['path', 'query', 'body', 'headers', 'signal', 'parse', 'responseTimeoutMs']);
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

  const end = settings.timeoutMs + waitMs;
  const watch = new Stopwatch();
  let isUnclear = false;
  let retryUntil = Infinity;
  let earlier: TidegateError | undefined;
  try {
    for (let failures = 0; ; failures++) {
      signal.throwIfAborted();
      if (!isUnclear) retryUntil = keyExpiry(settings) + waitMs;
      const leftMs = end - watch.elapsedMs();
      const limitMs = Math.min(leftMs, (call.responseTimeoutMs ?? ANSWER_MS) + waitMs);
      try {
        // A retry gets no extension, because after a long pause it could reach the node with an expired key.
        const startTimeout = (expire: () => void) => watch.timeout(limitMs, expire, !isUnclear);
        return await attempt(settings, operation, { ...call, signal }, target, request, startTimeout);
      } catch (error) {
        if (signal.aborted) throw signal.reason;
        if (isUnclear && method === 'DELETE' && error instanceof ProblemError && error.problem.status === 404) return;
        if (error instanceof TidegateError) error.mayHaveEffect = isUnclear ||= error.mayHaveEffect;
        if (!isRetryable(error) || (retry === 'never' && isUnclear) || settings.retries === false) throw error;

        const pause = pauseMs(settings, error, failures);
        if (watch.elapsedMs() + pause >= end) {
          const isCutShort = leftMs < SHORT_ATTEMPT_MS && error.code === 'timeout';
          throw earlier && isCutShort ? Object.assign(earlier, { mayHaveEffect: isUnclear }) : error;
        }
        earlier = error;
        report(settings, error);
        await sleep(pause, signal);
        if (isUnclear && Date.now() >= retryUntil) throw error;
      }
    }
  } finally {
    watch.close();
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
  startTimeout: (expire: () => void) => () => void,
): Promise<unknown> {
  const { servers, tokens, metadata, fetch = globalThis.fetch } = settings;
  const stop = new AbortController();
  const abort = () => stop.abort(new TidegateError('timeout', 'the request timed out', true));
  const cancelTimeout = startTimeout(abort);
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
    cancelTimeout();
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
  // Later requests carry this version, so that any node waits until it knows of this request's metadata changes.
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
  const error = new TidegateError('unexpected-response', `received ${status} with ${type}; check the address and proxy`, retryable, { cause });
  error.mayHaveEffect = status < 400 || status >= 500;
  throw error;
}
