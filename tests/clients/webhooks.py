"""Verifies the pushes on standard input with the library of Standard Webhooks."""

import json
import sys

from standardwebhooks import Webhook, WebhookVerificationError

cases = json.load(sys.stdin)
for case in cases:
    webhook = Webhook(case["secret"])
    body = case["request"]["body"]
    headers = case["request"]["headers"]
    # A raw text is no JSON, which the library parses by default.
    webhook.verify(body.encode(), headers, json_parse=headers["content-type"] == "application/json")
    try:
        webhook.verify(body + " ", headers)
        sys.exit("another body is verified")
    except WebhookVerificationError:
        pass
print(len(cases), "pushes are verified")
