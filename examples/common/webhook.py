"""An endpoint for the pushes of a queue."""

import http.server

from standardwebhooks import Webhook, WebhookVerificationError


def serve(port, secret, handle):
    """Calls `handle(record)` for each record whose signature is right. It returns the status and the headers of the answer."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            try:
                message = Webhook(secret).verify(self.rfile.read(int(self.headers["content-length"])), dict(self.headers))
            except WebhookVerificationError:
                return self.send_error(401)

            (record,) = message["data"]["records"]
            status, headers = handle(record)
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()

        def log_message(self, *_):
            pass

    http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()
