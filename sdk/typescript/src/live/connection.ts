// Manages the WebSocket: opens it on demand, matches responses to requests, and routes other frames to their
// subscriptions.

import { TidegateError, ProblemError, SocketError } from '../errors.js';
import type { Settings, Socket } from '../options.js';
import { parseValues } from '../records.js';
import { abortable, backoffMs, report } from '../retry.js';
import type { ClientFrame, Limits, NodeFrame, ProducedPart, ProduceResult, QueuedRecord } from './frames.js';

/** Receives the frames of one subscription on the current socket. */
export interface Route {
  receive(frame: NodeFrame, text: string): void;
  lose(error: TidegateError): void;
}

/** The token that authenticates the socket. `isFresh` means that it was fetched for this socket's `hello`. */
type Greeting = { token?: string; isFresh: boolean };
type Settle = { resolve(answer: NodeFrame): void; reject(error: TidegateError): void };
type Request = Settle & { op: string; text: string; results: ProduceResult[]; produced: ProducedPart[]; records: QueuedRecord[] };

/**
 * The backoff is reset only after a socket has stayed open this long, because a node may accept every socket and close
 * it immediately.
 */
const STABLE_MS = 5_000;
const UNAUTHENTICATED = 4401;
const OVERLOADED = { code: 1013, waitMs: 1_000 };
/** The close code for a socket that has ended without a close frame. */
const BROKEN = 1006;
/** The maximum number of requests that wait for the socket, in addition to the limit for `produce`. */
const WAITING_MAX = 4_096;
const ANSWERS = ['ok', 'acked', 'produced', 'begun', 'stepped', 'committed', 'aborted', 'jobs', 'settled', 'error'];

export const byteLength = (text: string) => new TextEncoder().encode(text).length;

export class Connection {
  readonly routes = new Map<number, Route>();
  private readonly waiting = new Map<number, Request>();
  private readonly sent = new Map<number, Request>();
  private socket?: Socket;
  /** Set while the token for the next socket is being fetched. */
  private opening?: object;
  /** The server of the socket. */
  private server = '';
  private ready?: { limits: Limits; at: number; afterMs?: number };
  private watchdog?: ReturnType<typeof setInterval>;
  private backoff?: ReturnType<typeof setTimeout>;
  private renewal?: ReturnType<typeof setTimeout>;
  private greeting?: Greeting;
  private failures = 0;
  private lastId = 0;
  private lastSub = 0;
  private ended?: TidegateError;

  constructor(readonly settings: Settings) {
    if (!(settings.WebSocket ?? globalThis.WebSocket)) {
      throw new TypeError('there is no global WebSocket: pass the option WebSocket, or use node --experimental-websocket');
    }
  }

  /** Returns a new `sub`, so that late frames of an earlier subscription have no route. */
  addRoute(route: Route): number {
    this.routes.set(++this.lastSub, route);
    return this.lastSub;
  }

  /** Sends a frame that expects no response. Does nothing if no socket is ready. */
  send(frame: ClientFrame): void {
    if (this.ready) this.socket?.send(JSON.stringify(frame));
  }

  /**
   * Sends a frame without retrying, and returns the response. `records` is already encoded as JSON. Rejects if the node
   * returns an error or the socket closes.
   */
  async request(frame: ClientFrame, signal?: AbortSignal, records?: string): Promise<NodeFrame> {
    signal?.throwIfAborted();
    if (this.ended) throw this.ended;
    if (this.waiting.size >= WAITING_MAX + this.settings.produceQueue.requests) throw new TidegateError('queue-full', 'too many pending requests');
    const id = ++this.lastId;
    const head = JSON.stringify({ ...frame, id });
    const field = frame.op === 'produce' ? 'records' : 'produce';
    const text = records === undefined ? head : `${head.slice(0, -1)},"${field}":${records}}`;
    const request = { op: frame.op, text, results: [], produced: [], records: [] };
    const answer = new Promise<NodeFrame>((resolve, reject) => this.waiting.set(id, { ...request, resolve, reject }));
    this.flush();
    return signal ? abortable(answer, signal).finally(() => this.waiting.delete(id)) : answer;
  }

  /** Closes the socket and fails its requests and routes. The client reconnects only if the error is retryable. */
  drop(error: TidegateError): void {
    const { socket, ready } = this;
    this.socket = this.opening = this.ready = this.greeting = undefined;
    clearInterval(this.watchdog);
    clearTimeout(this.backoff);
    clearTimeout(this.renewal);
    if (socket) {
      socket.onopen = socket.onmessage = socket.onclose = socket.onerror = () => {};
      socket.close(1000);
    }
    if (error instanceof SocketError && error.retryable) {
      const { servers } = this.settings;
      if (socket && error.closeCode !== UNAUTHENTICATED) servers.skip(this.server);
      if (ready && performance.now() - ready.at >= STABLE_MS) this.failures = 0;
      const leastMs = ready?.afterMs ?? (error.closeCode === OVERLOADED.code ? OVERLOADED.waitMs : 0);
      this.backoff = setTimeout(() => {
        this.backoff = undefined;
        this.flush();
      }, leastMs * (1 + Math.random() / 2) + backoffMs(this.settings, Math.floor(this.failures++ / servers.all.length)));
      report(this.settings, error);
    } else {
      this.ended ??= error;
    }
    for (const route of this.routes.values()) route.lose(error);
    for (const request of [...this.sent.values(), ...this.waiting.values()]) request.reject(error);
    for (const map of [this.routes, this.sent, this.waiting]) map.clear();
  }

  private flush(): void {
    if (!this.socket && !this.opening && !this.backoff && this.waiting.size > 0) void this.prepare();
    if (!this.ready) return;
    const { in_flight, max_frame_bytes } = this.ready.limits;
    for (const [id, request] of this.waiting) {
      if (this.sent.size >= in_flight) return;
      this.waiting.delete(id);
      // A unit of UTF-16 takes at most 3 bytes.
      if (request.text.length * 3 > max_frame_bytes && byteLength(request.text) > max_frame_bytes) {
        request.reject(new TidegateError('frame-too-large', `the frame exceeds ${max_frame_bytes} bytes; split the request`));
      } else {
        this.sent.set(id, request);
        this.socket?.send(request.text);
      }
    }
  }

  /** Gets the token before it opens the socket, because the node closes a socket that does not send `hello` soon. */
  private async prepare(): Promise<void> {
    const { tokens } = this.settings;
    if (tokens.present !== undefined || !tokens.canRenew) return this.open({ token: tokens.present, isFresh: !tokens.present });

    const opening = (this.opening = {});
    try {
      const token = await tokens.renew();
      if (opening === this.opening) this.open({ token, isFresh: true });
    } catch (error) {
      if (opening === this.opening) this.drop(new SocketError(BROKEN, '', error as Error));
    }
  }

  private open(greeting: Greeting): void {
    const { WebSocket = globalThis.WebSocket, servers, silenceMs, name, maxMessageBytes } = this.settings;
    this.opening = undefined;
    this.server = servers.current;
    let socket: Socket;
    try {
      socket = this.socket = new WebSocket(`${this.server.replace(/^http/, 'ws')}/v1/ws`, 'tidegate.v1.json');
    } catch (cause) {
      return this.drop(new TidegateError('closed', `cannot create a WebSocket: ${cause}`, false, { cause }));
    }
    // Count ticks instead of elapsed time, so that a page whose timers were suspended keeps its socket.
    let silentTicks = 0;
    let problem: ProblemError | undefined;
    this.watchdog = setInterval(() => {
      if (++silentTicks === 2) this.send({ op: 'ping' });
      if (silentTicks > 4) this.drop(new SocketError(BROKEN, 'the node stopped responding'));
    }, silenceMs / 4);
    socket.onopen = () => {
      this.greeting = greeting;
      socket.send(JSON.stringify({ op: 'hello', client: name, max_message_bytes: maxMessageBytes, token: greeting.token } satisfies ClientFrame));
    };
    // In Node 20, no `close` follows if the connection fails.
    socket.onerror = () => this.drop(new SocketError(BROKEN, 'the connection failed'));
    socket.onclose = ({ code, reason }: CloseEvent) => {
      if (code === UNAUTHENTICATED) this.refused(new TidegateError('unauthenticated', 'the node rejected the credential'));
      else this.drop(new SocketError(code, reason, problem));
    };
    socket.onmessage = ({ data }: MessageEvent) => {
      silentTicks = 0;
      try {
        const frame: NodeFrame = JSON.parse(data);
        problem = frame.op === 'error' ? new ProblemError(frame.problem) : undefined;
        this.receive(frame, data);
      } catch (error) {
        // The next cursor would skip the records of this frame.
        this.drop(new SocketError(1002, `cannot read a frame: ${error}`));
      }
    };
  }

  /** Handles a rejected credential: reconnects if a new token might help, and otherwise closes the client. */
  private refused(error: TidegateError): void {
    const { greeting, ready, settings } = this;
    settings.tokens.forget(greeting?.token);
    const hasHope = settings.tokens.canRenew && (ready || !greeting?.isFresh);
    this.drop(hasHope ? new SocketError(UNAUTHENTICATED, '', error) : error);
  }

  /** Sends a new token on the socket before `endsAt`. A failed attempt is retried after half of the remaining time. */
  private renewBefore(endsAt: number, waitMs: number): void {
    const { greeting, settings } = this;
    if (!greeting || !settings.tokens.canRenew) return;
    const attempt = async () => {
      const token = await settings.tokens.renew();
      if (greeting !== this.greeting) return;
      if (!token || token === greeting.token) throw new TidegateError('token-failed', 'the `token` function did not return a new token', true);
      await this.request({ op: 'auth', token }).catch((error) => {
        if (error instanceof ProblemError) settings.tokens.forget(token);
        throw error;
      });
      greeting.token = token;
    };
    const repeat = (error: TidegateError) => {
      if (greeting !== this.greeting) return;
      report(settings, error);
      this.renewBefore(endsAt, Math.max((endsAt - performance.now()) / 2, settings.backoff.minMs));
    };
    clearTimeout(this.renewal);
    this.renewal = setTimeout(() => attempt().catch(repeat), waitMs);
  }

  private receive(frame: NodeFrame, text: string): void {
    if (frame.op === 'ready') this.ready = { limits: frame.limits, at: performance.now() };
    if (frame.op === 'ping') this.send({ op: 'pong' });
    if (frame.op === 'reconnect' && this.ready) this.ready.afterMs = frame.after_ms;
    if (frame.op === 'token_expiring') this.renewBefore(performance.now() + frame.in_ms, 0);
    // A request or a subscription can fail on an expired token before the socket does. It must then continue with the
    // next token.
    if (frame.op === 'error' && frame.problem.code === 'unauthenticated' && this.sent.get(frame.id ?? 0)?.op !== 'auth') {
      return this.refused(new ProblemError(frame.problem));
    }
    if ('sub' in frame && frame.sub !== undefined) this.routes.get(frame.sub)?.receive(frame, text);
    if ('id' in frame && frame.id !== undefined) this.answer(frame.id, frame, text);
    this.flush();
  }

  private answer(id: number, frame: NodeFrame, text: string): void {
    const request = this.sent.get(id);
    if (!request || !ANSWERS.includes(frame.op)) return;
    if (frame.op === 'produced') {
      frame.results = request.results = request.results.concat(frame.results);
      if (frame.more) return;
    }
    if (frame.op === 'stepped' || frame.op === 'committed') {
      frame.produced = request.produced = request.produced.concat(frame.produced);
      if (frame.more) return;
    }
    if (frame.op === 'jobs') {
      parseValues(this.settings, frame.records, text);
      frame.records = request.records = request.records.concat(frame.records);
      if (frame.more) return;
    }
    this.sent.delete(id);
    if (frame.op === 'error') request.reject(new ProblemError(frame.problem));
    else request.resolve(frame);
  }
}
