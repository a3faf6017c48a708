// The bearer token of a client. The program's function is called only if there is no token, or if the present one ends.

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

  /** Replaces the present token by one from the program's function. Fails with the retryable `token-failed`. */
  renew(): Promise<string | undefined> {
    return (this.renewing ??= this.ask().finally(() => (this.renewing = undefined)));
  }

  private async ask(): Promise<string | undefined> {
    const { source, timeoutMs } = this;
    if (typeof source !== 'function') return source;
    let timer: ReturnType<typeof setTimeout> | undefined;
    try {
      const late = new Promise<never>((_, reject) => (timer = setTimeout(reject, timeoutMs, 'it has not answered in time')));
      const token = await Promise.race([source(), late]);
      if (typeof token !== 'string' || !/^[!-~]+$/.test(token)) throw new TypeError('its result is not a token');
      return (this.present = token);
    } catch (cause) {
      throw new TidegateError('token-failed', `the function \`token\` has failed: ${cause}`, true, { cause });
    } finally {
      clearTimeout(timer);
    }
  }

  /** The node has refused this token. */
  forget(token?: string): void {
    if (this.canRenew && token === this.present) this.present = undefined;
  }
}
