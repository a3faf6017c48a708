// Caches the client's bearer token. The application's token function is called only if there is no token yet, or if the
// current one expires or is rejected.

import { TidegateError } from './errors.js';

export type TokenSource = string | (() => string | Promise<string>);

export class Tokens {
  /** The last token, until the node refuses it. */
  present?: string;
  private renewing?: Promise<string | undefined>;

  constructor(private readonly source: TokenSource | undefined, private readonly timeoutMs: number) {
    if (typeof source === 'string') this.present = source;
  }

  get canRenew(): boolean {
    return typeof this.source === 'function';
  }

  /** Gets a new token from the application's function. Rejects with `token-failed`, which is retryable. */
  renew(): Promise<string | undefined> {
    return (this.renewing ??= this.ask().finally(() => (this.renewing = undefined)));
  }

  private async ask(): Promise<string | undefined> {
    const { source, timeoutMs } = this;
    if (typeof source !== 'function') return source;
    let timer: ReturnType<typeof setTimeout> | undefined;
    try {
      const late = new Promise<never>((_, reject) => (timer = setTimeout(reject, timeoutMs, 'it timed out')));
      const token = await Promise.race([source(), late]);
      if (typeof token !== 'string' || !/^[!-~]+$/.test(token)) throw new TypeError('it did not return a valid token');
      return (this.present = token);
    } catch (cause) {
      throw new TidegateError('token-failed', `the \`token\` function failed: ${cause}`, true, { cause });
    } finally {
      clearTimeout(timer);
    }
  }

  /** Discards a token that the node has rejected. */
  forget(token?: string): void {
    if (this.canRenew && token === this.present) this.present = undefined;
  }
}
