"""Serves the page, and mints its tokens. No message passes through here. Usage: backend.py PORT NODE KEY_FILE"""

import http.server
import re
import sys
from pathlib import Path

from tidegate import Tidegate

port, node, key_file = sys.argv[1:]
tg = Tidegate(node, token=Path(key_file).read_text())


def mint(name):
    """The node puts this name on each record of the token, and refuses any other."""
    topics = [{"name": "messages"}, {"name": "presence"}]
    scope = {"actions": ["read", "write"], "topics": topics, "writes": {"key": name, "headers": {"author": name}}}
    return tg.api.create_token({"scope": scope, "rate": {"requests_per_second": 20}})["token"]


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer("text/html", Path("index.html").read_text().replace("$NODE", node))

    def do_POST(self):
        # A real backend takes the name from its login.
        if name := re.fullmatch(r"/token/([A-Za-z0-9]{1,20})", self.path):
            self.answer("text/plain", mint(name[1]))
        else:
            self.send_error(400)

    def answer(self, kind, text):
        self.send_response(200)
        self.send_header("content-type", f"{kind}; charset=utf-8")
        self.end_headers()
        self.wfile.write(text.encode())


http.server.ThreadingHTTPServer(("127.0.0.1", int(port)), Handler).serve_forever()
