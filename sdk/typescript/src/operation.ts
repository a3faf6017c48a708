// The types that both the generated API and the transport use to describe a request.

/** `key`: repeated with an Idempotency-Key. `always`: repeated as it is. `never`: only if it has had no effect. */
type Retry = 'key' | 'always' | 'never';
/** `returnsJson` is `undefined` for a stream, whose response is returned unread. */
export type Operation = [method: string, path: string, retry: Retry, returnsJson?: boolean, bodyType?: string];

export type CallOptions = {
  signal?: AbortSignal;
  headers?: Record<string, string | number | undefined>;
  /** Reads the JSON of the answer, in place of `JSON.parse`. */
  parse?: (text: string) => unknown;
  /** The call goes on to the next server if one has not answered in this time. The default is 35 seconds. */
  answerMs?: number;
};
