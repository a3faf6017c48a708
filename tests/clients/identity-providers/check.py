"""Uses tokens of real identity providers on a node: before and after a rotation of keys, and while the provider is stopped.

Usage: check.py PATH_TO_TIDEGATE WORK_FOLDER FIXTURE_FOLDER_OR_EMPTY. run.sh installs the providers and calls this file.
"""

import base64
import contextlib
import json
import os
import pathlib
import secrets
import signal
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

BINARY, WORK, RECORD = sys.argv[1], pathlib.Path(sys.argv[2]), sys.argv[3]
SECRET = secrets.token_hex(16)
RESERVED = []


def free_port():
    """A port that stays bound without a listener, so that no other program gets it."""
    bound = socket.socket()
    bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    bound.bind(("127.0.0.1", 0))
    RESERVED.append(bound)
    return bound.getsockname()[1]


def call(method, url, token=None, body=None, form=None):
    """Returns the status and the JSON of the answer. The status is 0 if nothing answers."""
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    data = form and urllib.parse.urlencode(form).encode()
    if body is not None:
        data, headers["Content-Type"] = json.dumps(body).encode(), "application/json"
    try:
        response = urllib.request.urlopen(urllib.request.Request(url, data, headers, method=method), timeout=60)
    except urllib.error.HTTPError as error:
        response = error
    except OSError:
        return 0, None
    with response:
        text = response.read()
        return response.status, json.loads(text) if "json" in response.headers.get("Content-Type", "") and text else None


def succeed(*arguments, **options):
    status, answer = call(*arguments, **options)
    assert 200 <= status < 300, (arguments[:2], status, answer)
    return answer


def wait_until(condition, seconds=30):
    """Returns whether the condition became true in time."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.1)
    return True


class Server:
    """A process that is ready when a URL answers with 200."""

    process = None

    def run(self, command, ready, **environment):
        log = WORK / "server.log"
        with log.open("a") as output:
            self.process = subprocess.Popen(command, stdout=output, stderr=output, env=os.environ | environment, start_new_session=True)
        if not wait_until(lambda: self.process.poll() is not None or call("GET", ready)[0] == 200, 600) or self.process.poll() is not None:
            raise SystemExit(f"{command[0]} did not start:\n{log.read_text()}")

    def close(self):
        if self.process and self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()


class OidcProvider(Server):
    name = "oidc-provider"
    settings = {"algorithms": "ES256,EdDSA"}
    principal = "shop"

    def start(self):
        self.port = free_port()
        self.issuer = f"http://127.0.0.1:{self.port}"
        self.publish("ES256")

    def publish(self, *algorithms):
        self.close()
        self.run(["node", "provider.mjs", str(self.port), WORK, *algorithms], f"{self.issuer}/jwks", SECRET=SECRET)

    def rotate(self):
        self.publish("EdDSA", "ES256")

    def remove_old_key(self):
        self.publish("EdDSA")


class Keycloak(Server):
    name = "keycloak"
    settings = {"principal.claim": "preferred_username", "groups.claim": "realm_access.roles"}
    principal = "service-account-shop"

    def start(self):
        port = free_port()
        self.url = f"http://127.0.0.1:{port}"
        self.issuer = f"{self.url}/realms/company"
        command = [WORK / "keycloak/bin/kc.sh", "start-dev", "--http-host=127.0.0.1", f"--http-port={port}"]
        self.run(command, f"{self.url}/realms/master", KC_BOOTSTRAP_ADMIN_USERNAME="admin", KC_BOOTSTRAP_ADMIN_PASSWORD=SECRET)
        audience = {"included.custom.audience": "tidegate", "access.token.claim": "true"}
        mapper = {"name": "tidegate", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper", "config": audience}
        realm = {
            "realm": "company",
            "enabled": True,
            "roles": {"realm": [{"name": "writers"}]},
            "clients": [{"clientId": "shop", "secret": SECRET, "serviceAccountsEnabled": True}],
            "users": [{"username": self.principal, "enabled": True, "serviceAccountClientId": "shop", "realmRoles": ["writers"]}],
        }
        self.admin("POST", "", realm)
        [client] = self.admin("GET", "/company/clients?clientId=shop")
        self.admin("POST", f"/company/clients/{client['id']}/protocol-mappers/models", mapper)
        [self.old_key] = self.admin("GET", "/company/components?name=rsa-generated")

    def admin(self, method, path, body=None):
        login = {"grant_type": "password", "client_id": "admin-cli", "username": "admin", "password": SECRET}
        token = succeed("POST", f"{self.url}/realms/master/protocol/openid-connect/token", form=login)["access_token"]
        return succeed(method, f"{self.url}/admin/realms{path}", token, body)

    def rotate(self):
        same = {field: self.old_key[field] for field in ("providerId", "providerType", "parentId")}
        self.admin("POST", "/company/components", same | {"name": "next", "config": {"priority": ["200"]}})

    def remove_old_key(self):
        self.admin("DELETE", f"/company/components/{self.old_key['id']}")


class Node(Server):
    def start(self, provider):
        data, address = WORK / f"data-{provider.name}", f"127.0.0.1:{free_port()}"
        self.url = f"http://{address}"
        settings = {"issuer": provider.issuer, "audience": "tidegate", "jwks.refresh.ms": 10_000} | provider.settings
        flags = [f"--set=auth.jwt.idp.{key}={value}" for key, value in settings.items()]
        self.run([BINARY, "serve", "--data-dir", data, "--listen", address, "--set=auth.required=true", *flags], f"{self.url}/readyz")
        self.admin = (data / "admin.token").read_text().strip()

    def produce(self, token):
        return call("POST", f"{self.url}/v1/topics/orders/records", token, {"records": [{"value": 1}]})[0]


def with_unknown_key(token):
    header, rest = token.split(".", 1)
    header = json.loads(base64.urlsafe_b64decode(header + "==")) | {"kid": "unknown"}
    return base64.urlsafe_b64encode(json.dumps(header).encode()).decode().rstrip("=") + "." + rest


def check(provider, node):
    def expect(what, found, expected):
        print(f"{provider.name:14} {what:45} {found}", flush=True)
        assert found == expected, f"expected {expected}"

    def record(name, value):
        if RECORD:
            folder = pathlib.Path(RECORD, provider.name)
            folder.mkdir(exist_ok=True)
            (folder / name).write_text((value if isinstance(value, str) else json.dumps(value)) + "\n")
        return value

    def new_token(stage):
        record(f"jwks-{stage}.json", succeed("GET", discovery["jwks_uri"]))
        login = {"grant_type": "client_credentials", "client_id": "shop", "client_secret": SECRET}
        return record(f"token-{stage}.jwt", succeed("POST", discovery["token_endpoint"], form=login)["access_token"])

    provider.start()
    discovery = record("discovery.json", succeed("GET", f"{provider.issuer}/.well-known/openid-configuration"))
    old = new_token("before")
    node.start(provider)
    caller = succeed("GET", f"{node.url}/v1/security/whoami", old)
    expect("principal", caller["principal"], f"User:idp/{provider.principal}")
    succeed("PUT", f"{node.url}/v1/topics/orders", node.admin, {"partitions": 1})
    expect("produce without an ACL", node.produce(old), 403)
    grant = {"template": "producer", "principal": "Group:idp/writers", "topic": {"name": "orders"}}
    succeed("PATCH", f"{node.url}/v1/security/acls", node.admin, {"grant": [grant]})
    expect("produce with an ACL for its group", node.produce(old), 200)

    provider.rotate()
    new = new_token("rotated")
    expect("first token of a new key", node.produce(new), 200)
    expect("token of the old key", node.produce(old), 200)

    provider.remove_old_key()
    unused = new_token("after")
    wait_until(lambda: node.produce(old) != 200)
    expect("token of the removed key", node.produce(old), 401)

    provider.close()
    wait_until(lambda: node.produce(with_unknown_key(new)) != 401)
    expect("provider stopped: unknown key", node.produce(with_unknown_key(new)), 503)
    expect("provider stopped: unused token of a known key", node.produce(unused), 200)


for kind in (OidcProvider, Keycloak):
    with contextlib.closing(kind()) as started, contextlib.closing(Node()) as its_node:
        check(started, its_node)
