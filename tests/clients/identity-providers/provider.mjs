// An OpenID provider that gives the client `shop` access tokens for the audience `tidegate`.
// Usage: node provider.mjs PORT FOLDER ALGORITHM...   It publishes one key for each algorithm, and signs with the first one.
// The keys are generated once and kept in FOLDER. The client's secret is in the variable SECRET.
import { generateKeyPairSync } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import Provider from "oidc-provider";

const [port, folder, ...algorithms] = process.argv.slice(2);
const kinds = { ES256: ["ec", { namedCurve: "P-256" }], EdDSA: ["ed25519"] };

function key(algorithm) {
  const file = `${folder}/${algorithm}.json`;
  if (!existsSync(file)) {
    writeFileSync(file, JSON.stringify(generateKeyPairSync(...kinds[algorithm]).privateKey.export({ format: "jwk" })));
  }
  return JSON.parse(readFileSync(file));
}

const client = { client_id: "shop", client_secret: process.env.SECRET, grant_types: ["client_credentials"], redirect_uris: [], response_types: [] };
const server = { scope: "", audience: "tidegate", accessTokenFormat: "jwt", jwt: { sign: { alg: algorithms[0] } } };
new Provider(`http://127.0.0.1:${port}`, {
  clients: [{ ...client, id_token_signed_response_alg: algorithms[0] }],
  jwks: { keys: algorithms.map(key) },
  ttl: { ClientCredentials: 300 },
  extraTokenClaims: () => ({ groups: ["writers"] }),
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    resourceIndicators: { defaultResource: () => "urn:tidegate", getResourceServerInfo: () => server },
  },
}).listen(Number(port), "127.0.0.1");
