#!/usr/bin/env python3
"""Follows the guide's page for Kubernetes under load, on a real control plane with stand-ins for the kubelets.

Usage: kubernetes.py PATH_OF_TIDEGATE. CRDS can name a file or folder with the definitions of the Prometheus Operator;
without it, their objects are not compared with a schema.
"""

import base64
import http.client
import itertools
import json
import os
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from kubelet import Api, Kubelet
from machines import NETWORK, ROOT, end_all, isolate, run, until
from pages import follow, write_script

PROGRAMS = ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl", "helm", "actionlint"]
# The zone of each machine.
ZONES = ["a", "a", "b", "b", "c"]
NAMESPACE = "/api/v1/namespaces/events"
SERVICE = "tidegate-http.events.svc"


def start_control_plane(folder):
    def start(program, *arguments):
        subprocess.Popen([program, *arguments], cwd=folder, stdout=subprocess.DEVNULL, stderr=open(folder / f"{program}.log", "w"))

    api = Api(6443, os.urandom(16).hex())
    (folder / "tokens.csv").write_text(f"{api.token},admin,admin,system:masters\n")
    run("openssl", "genrsa", "-out", folder / "accounts.key")
    os.environ |= {"KUBECONFIG": str(folder / "kubeconfig"), "HOME": str(folder)}
    run("kubectl", "config", "set-cluster", "test", f"--server=https://127.0.0.1:{api.port}", "--insecure-skip-tls-verify")
    run("kubectl", "config", "set-credentials", "admin", f"--token={api.token}")
    run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=admin")
    run("kubectl", "config", "use-context", "test")

    start("etcd", "--data-dir=etcd")
    start(
        "kube-apiserver",
        *["--etcd-servers=http://127.0.0.1:2379", "--cert-dir=certificates", "--token-auth-file=tokens.csv"],
        *["--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"],
        *["--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.78.0.0/24"],
        *[f"--advertise-address={NETWORK}.1", "--disable-admission-plugins=TaintNodesByCondition,ServiceAccount"],
        # This is the default from Kubernetes 1.35 on.
        "--feature-gates=PodTopologyLabelsAdmission=true",
    )
    until("the API server is ready", lambda: subprocess.run(["kubectl", "get", "--raw=/readyz"], capture_output=True).returncode == 0)
    common = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
    controllers = "statefulset,endpointslice,disruption,persistentvolume-binder,pvc-protection"
    start("kube-controller-manager", *common, f"--controllers={controllers}")
    start("kube-scheduler", *common)
    return api


def add_machines(api):
    for number, zone in enumerate(ZONES):
        name = f"machine-{number}"
        metadata = {"name": name, "labels": {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}}
        room = {"cpu": "8", "memory": "32Gi", "pods": "10"}
        api.must("POST", "/api/v1/nodes", {"metadata": metadata, "status": {"capacity": room, "allocatable": room}})
        disk = {"capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}
        api.must("POST", "/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": disk})


def add_monitoring_kinds(api):
    if definitions := os.environ.get("CRDS"):
        return run("kubectl", "create", "-f", definitions)
    group = "monitoring.coreos.com"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    for kind in ["ServiceMonitor", "PrometheusRule"]:
        names = {"kind": kind, "plural": f"{kind.lower()}s"}
        spec = {"group": group, "scope": "Namespaced", "names": names, "versions": versions}
        definition = {"metadata": {"name": f"{names['plural']}.{group}"}, "spec": spec}
        api.must("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)


class Load(threading.Thread):
    """Writes numbers through the service as soon as the topic exists. It sends each once, on a new connection."""

    def __init__(self, kubelet):
        super().__init__(daemon=True)
        self.kubelet = kubelet
        self.is_over = threading.Event()
        self.turns = itertools.count()
        self.written = []
        self.refused = []

    def call(self, method, path, body=None):
        addresses = self.kubelet.endpoints["tidegate-http"]
        address = addresses[next(self.turns) % len(addresses)]
        connection = http.client.HTTPConnection(SERVICE, 8080)
        connection.sock = self.tls.wrap_socket(socket.create_connection((address, 8080), 30), server_hostname=SERVICE)
        connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {self.token}"})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()

    def run(self):
        def secret(name, key):
            return base64.b64decode(self.kubelet.api.must("GET", f"{NAMESPACE}/secrets/{name}")["data"][key]).decode()

        until("the service has a pod", lambda: self.kubelet.endpoints.get("tidegate-http"), 300)
        self.token = secret("tidegate", "admin.token")
        self.tls = ssl.create_default_context(cadata=secret("tidegate-tls", "ca.crt"))
        until("the topic exists", lambda: self.call("GET", "/v1/topics/orders")[0] == 200)
        for number in itertools.takewhile(lambda _: not self.is_over.wait(0.02), itertools.count()):
            try:
                answer = self.call("POST", "/v1/topics/orders/records", {"records": [{"key": str(number), "value": number}]})
            except (OSError, KeyError, http.client.HTTPException) as error:
                answer = (0, repr(error))
            self.written.append(number) if answer[0] == 200 else self.refused.append((time.strftime("%X"), answer))


def workstation(folder):
    """A shell in which `kubectl exec` enters the machine of a pod."""
    work = folder / "work"
    (work / "tools").mkdir(parents=True)
    shutil.copytree(ROOT / "deploy", work / "deploy")
    enter = f'[ "$1" != exec ] || {{ pod=$2; shift 3; exec "{folder}/exec-$pod" "$@"; }}'
    write_script(work / "tools/kubectl", f'#!/bin/sh\n{enter}\nexec {shutil.which("kubectl")} "$@"\n')
    environment = os.environ | {"PATH": f"{work}/tools:{os.environ['PATH']}"}
    return subprocess.Popen(["bash"], cwd=work, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def until_replaced(kubelet, old, count):
    """Waits until the service has three pods, of which `count` have none of the old addresses."""

    def look():
        addresses = set(kubelet.endpoints.get("tidegate-http", []))
        return len(addresses) == 3 and len(addresses - old) == count

    until("the pods are back", look)


def disturb(api, kubelet, load):
    def evict(pod):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        return api.call("POST", f"{NAMESPACE}/pods/{pod}/eviction", eviction)[0]

    nodes = json.loads(load.call("GET", "/v1/nodes")[1])["items"]
    assert sorted(node.get("rack", "") for node in nodes) == ["a", "b", "c"], nodes
    print("ok: the three nodes have three racks")

    old = set(kubelet.endpoints["tidegate-http"])
    until("the budget allows an eviction", lambda: evict("tidegate-1") == 201)
    assert evict("tidegate-2") == 429
    until_replaced(kubelet, old, 1)
    print("ok: an evicted pod is back at a new address, and the budget has refused a second eviction")

    load.is_over.set()
    load.join()
    old = set(kubelet.endpoints["tidegate-http"])
    api.must("DELETE", f"{NAMESPACE}/pods")
    until_replaced(kubelet, old, 3)
    print("ok: all pods are back at new addresses")


def check_records(load):
    assert not load.refused, f"{len(load.refused)} writes were refused: {load.refused[:5]}"
    lines = load.call("GET", "/v1/topics/orders/export.ndjson")[1].splitlines()
    assert len(load.written) > 500 and sorted(json.loads(line)["value"] for line in lines) == load.written
    print(f"ok: {len(load.written)} writes, none refused, each record once")


def lint():
    run("actionlint", cwd=ROOT)
    values = "image.repository=tidegate,secret=s"
    for more in ["", ",replicas=1", ",tls.secret=t,monitoring.enabled=true,monitoring.tokenSecret=m"]:
        run("helm", "lint", "--strict", ROOT / "deploy/helm/tidegate", "--set", values + more)
    print("ok: actionlint, helm lint")


def main():
    isolate(*PROGRAMS, "openssl", "curl")
    lint()
    failures = []
    threading.excepthook = failures.append
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o755)
        (folder / "image").mkdir()
        shutil.copy(sys.argv[1], folder / "image/tidegate")
        try:
            api = start_control_plane(folder)
            add_machines(api)
            add_monitoring_kinds(api)
            kubelet = Kubelet(api, folder)
            load = Load(kubelet)
            kubelet.start()
            load.start()

            follow("kubernetes.md", workstation(folder), folder / "output")
            disturb(api, kubelet, load)
            check_records(load)
            assert not failures
        except (AssertionError, TimeoutError):
            print(*(failure.exc_value for failure in failures), sep="\n")
            for log in sorted(folder.glob("pod-*/log")):
                print(f"== {log.relative_to(folder)}", *log.read_text().splitlines()[-6:], sep="\n")
            raise
        finally:
            end_all()


if __name__ == "__main__":
    main()
