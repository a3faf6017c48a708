// An OpenID provider that signs everybody in as alice. It gives a token only for the verifier of the code's challenge.

import { createHash, generateKeyPairSync, randomUUID, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

export class Provider {
  private issuer = '';
  private readonly keys = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  /** The request for each code. */
  private readonly codes = new Map<string, URLSearchParams>();
  private readonly server = createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url!, this.issuer);
    if (pathname === '/authorize') return void response.writeHead(302, { Location: this.authorize(searchParams) }).end();
    const body = this.answer(pathname, new URLSearchParams(await text(request)));
    response.writeHead(body ? 200 : 400, { 'Access-Control-Allow-Origin': '*' }).end(JSON.stringify(body ?? { error: 'invalid_grant' }));
  });

  static async start(): Promise<Provider> {
    const provider = new Provider();
    await once(provider.server.listen(0, '127.0.0.1'), 'listening');
    provider.issuer = `http://127.0.0.1:${(provider.server.address() as AddressInfo).port}`;
    return provider;
  }

  /** The keys of a node that offers this provider as `corp`. */
  get settings() {
    return { 'auth.jwt.corp.issuer': this.issuer, 'auth.jwt.corp.audience': 'tidegate', 'auth.jwt.corp.console.client.id': 'console' };
  }

  close() {
    this.server.close().closeAllConnections();
  }

  private authorize(request: URLSearchParams): string {
    const code = randomUUID();
    this.codes.set(code, request);
    return `${request.get('redirect_uri')}?${new URLSearchParams({ code, state: request.get('state')!, iss: this.issuer })}`;
  }

  private answer(path: string, form: URLSearchParams): object | undefined {
    const { issuer } = this;
    if (path === '/keys') return { keys: [this.keys.publicKey.export({ format: 'jwk' })] };
    if (path !== '/token')
      return { issuer, jwks_uri: `${issuer}/keys`, authorization_endpoint: `${issuer}/authorize`, token_endpoint: `${issuer}/token` };

    const request = this.codes.get(form.get('code')!);
    const challenge = createHash('sha256').update(form.get('code_verifier')!).digest('base64url');
    if (request?.get('code_challenge') !== challenge || request.get('redirect_uri') !== form.get('redirect_uri')) return;
    const claims = { iss: issuer, aud: 'tidegate', sub: 'alice', exp: Math.floor(Date.now() / 1_000) + 600 };
    const signed = [{ alg: 'ES256' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
    const signature = sign('sha256', Buffer.from(signed), { key: this.keys.privateKey, dsaEncoding: 'ieee-p1363' });
    return { access_token: `${signed}.${signature.toString('base64url')}` };
  }
}
