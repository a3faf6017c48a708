// Verifies the pushes on standard input with the library of Standard Webhooks.
const assert = require("node:assert");
const { readFileSync } = require("node:fs");
const { Webhook, WebhookVerificationError } = require("standardwebhooks");

const cases = JSON.parse(readFileSync(0, "utf8"));
for (const { secret, request } of cases) {
  const webhook = new Webhook(secret);
  // A raw text is no JSON, which the library parses by default.
  const jsonParse = request.headers["content-type"] === "application/json";
  webhook.verify(request.body, request.headers, { jsonParse });
  assert.throws(() => webhook.verify(`${request.body} `, request.headers), WebhookVerificationError);
}
console.log(cases.length, "pushes are verified");
