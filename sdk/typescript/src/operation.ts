// The types that both the generated API and the transport use to describe a request.

/** `key`: retried with an Idempotency-Key. `always`: retried unchanged. `never`: retried only if it had no effect. */
type Retry = 'key' | 'always' | 'never';
/** `returnsJson` is `undefined` for a stream, whose response is returned unread. */
export type Operation = [method: string, path: string, retry: Retry, returnsJson?: boolean, bodyType?: string];

export type CallOptions = {
  signal?: AbortSignal;
  headers?: Record<string, string | number | undefined>;
  /** Parses the response body. The default is `JSON.parse`. */
  parse?: (text: string) => unknown;
  /** How long to wait for a response before failing over to the next server. The default is 35 seconds. */
  responseTimeoutMs?: number;
};
