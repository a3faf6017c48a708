// The bearer token of a client. The program's function is called only if there is no token, or if the present one ends.

import { LiveError } from './errors.js';

export type TokenSource = string | (() => string | Promise<string>);

export class Tokens {
  /** The last token, until the node refuses it. */
  present?: string;

  constructor(private readonly source?: TokenSource) {
    if (typeof source === 'string') this.present = source;
  }

  get canRenew(): boolean {
    return typeof this.source === 'function';
  }

  /** Replaces the present token by one from the program's function. Fails with the retryable `token-failed`. */
  async renew(): Promise<string | undefined> {
    const { source } = this;
    if (typeof source !== 'function') return source;
    try {
      const token = await source();
      if (typeof token !== 'string' || !/^[!-~]+$/.test(token)) throw new TypeError('its result is not a token');
      return (this.present = token);
    } catch (cause) {
      throw new LiveError('token-failed', `the function \`token\` has failed: ${cause}`, true, { cause });
    }
  }

  /** The node has refused this token. */
  forget(token?: string): void {
    if (this.canRenew && token === this.present) this.present = undefined;
  }
}
