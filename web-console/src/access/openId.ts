// Signs in at an OpenID provider: an authorization code with PKCE (RFC 7636), as a public client.

import type { SignInProvider } from '../api';
import { t } from '../lib/text';

const KEY = 'tidegate-sign-in';

/** What this tab keeps while the browser is at the provider. */
type Attempt = { provider: SignInProvider; tokenEndpoint: string; state: string; verifier: string; returnTo: string };

const base64Url = (bytes: Uint8Array) =>
  btoa(String.fromCharCode(...bytes))
    .replaceAll('+', '-')
    .replaceAll('/', '_')
    .replaceAll('=', '');
const randomText = () => base64Url(crypto.getRandomValues(new Uint8Array(32)));

async function ask(url: string, init?: RequestInit): Promise<Record<string, unknown>> {
  const refused = (reason: unknown) => new Error(t('The provider did not sign you in: {reason}', { reason: String(reason) }));
  const response = await fetch(url, { ...init, signal: AbortSignal.timeout(15_000) }).catch(() => {
    throw refused(t("{url} is not responding, or does not allow this page's origin.", { url }));
  });
  const body = await response.json().catch(() => ({}));
  if (!response.ok) throw refused(body.error_description ?? body.error ?? response.status);
  return body;
}

/** Leaves the page for the provider. */
export async function begin(provider: SignInProvider) {
  if (!isSecureContext) throw new Error(t('Signing in with a provider needs https.'));
  const found = await ask(`${provider.issuer.replace(/\/$/, '')}/.well-known/openid-configuration`);
  const url = URL.parse(String(found.authorization_endpoint));
  // Another scheme, such as `javascript:`, would run in this page.
  if (found.issuer !== provider.issuer || !url || !['https:', new URL(provider.issuer).protocol].includes(url.protocol))
    throw new Error(t('The discovery document does not belong to {issuer}.', { issuer: provider.issuer }));

  const attempt: Attempt = {
    provider,
    tokenEndpoint: String(found.token_endpoint),
    state: randomText(),
    verifier: randomText(),
    returnTo: location.href,
  };
  const challenge = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(attempt.verifier));
  const parameters = {
    response_type: 'code',
    client_id: provider.client_id,
    scope: provider.scope,
    redirect_uri: document.baseURI,
    state: attempt.state,
    code_challenge: base64Url(new Uint8Array(challenge)),
    code_challenge_method: 'S256',
  };
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  sessionStorage.setItem(KEY, JSON.stringify(attempt));
  location.assign(url);
}

/** Whether the provider has sent the browser back to this page. */
export function hasReturned() {
  const query = new URLSearchParams(location.search);
  return query.has('state') && (query.has('code') || query.has('error'));
}

/** Exchanges the code in the URL for an access token. The URL becomes that of the view at which the attempt began. */
export async function finish(): Promise<string> {
  const answer = new URLSearchParams(location.search);
  const attempt: Attempt | null = JSON.parse(sessionStorage.getItem(KEY) ?? 'null');
  sessionStorage.removeItem(KEY);
  history.replaceState(history.state, '', attempt?.returnTo ?? document.baseURI);
  // Otherwise a link could sign the reader in as somebody else.
  if (answer.get('state') !== attempt?.state || (answer.get('iss') ?? attempt.provider.issuer) !== attempt.provider.issuer)
    throw new Error(t('This sign-in was not started here. Try again.'));
  const code = answer.get('code');
  if (!code)
    throw new Error(
      t('The provider did not sign you in: {reason}', { reason: answer.get('error_description') ?? answer.get('error') ?? '' }),
    );

  const body = new URLSearchParams({
    grant_type: 'authorization_code',
    code,
    client_id: attempt.provider.client_id,
    redirect_uri: document.baseURI,
    code_verifier: attempt.verifier,
  });
  return String((await ask(attempt.tokenEndpoint, { method: 'POST', body })).access_token);
}
