"""Stands in for the kubelets, DNS and kube-proxy of a Kubernetes cluster. Each pod is a process on a machine of its own."""

import base64
import http.client
import itertools
import json
import re
import shlex
import ssl
import subprocess
import threading
import time
from datetime import datetime, timezone

from machines import Machine, run, set_names
from pages import write_script

LOOK_SECONDS = 0.3


class Api:
    """Calls the API server."""

    def __init__(self, port, token):
        self.port = port
        self.token = token

    def call(self, method, path, body=None):
        """Returns the status and the JSON of the answer."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        connection = http.client.HTTPSConnection("127.0.0.1", self.port, context=ssl._create_unverified_context())
        connection.request(method, path, body and json.dumps(body), headers)
        answer = connection.getresponse()
        return answer.status, json.load(answer)

    def must(self, method, path, body=None):
        status, answer = self.call(method, path, body)
        assert status < 300, answer
        return answer


class Pod(threading.Thread):
    def __init__(self, kubelet, pod, number):
        super().__init__(daemon=True)
        self.api = kubelet.api
        self.pod = pod
        self.name = pod["metadata"]["name"]
        self.namespace = f"/api/v1/namespaces/{pod['metadata']['namespace']}"
        [self.container] = pod["spec"]["containers"]
        self.is_deleted = threading.Event()
        self.folder = kubelet.folder / f"pod-{number}"
        self.machine = Machine(self.folder, number, kubelet.hosts)
        self.mount_volumes(kubelet.folder)

        user = pod["spec"]["securityContext"]
        identity = ["--reuid", str(user["runAsUser"]), "--regid", str(user["runAsGroup"]), "--clear-groups"]
        variables = [f"{name}={value}" for name, value in self.environment(kubelet.folder / "image").items()]
        self.inside = [*self.machine.enter, "setpriv", *identity, "env", "-i", *variables]
        write_script(kubelet.folder / f"exec-{self.name}", f'#!/bin/sh\nexec {shlex.join(self.inside)} "$@"\n')

    def mount_volumes(self, root):
        volumes = {volume["name"]: volume for volume in self.pod["spec"]["volumes"]}
        group = self.pod["spec"]["securityContext"]["fsGroup"]
        for mount in self.container["volumeMounts"]:
            volume = volumes[mount["name"]]
            claim = volume.get("persistentVolumeClaim")
            source = root / claim["claimName"] if claim else self.folder / mount["name"]
            source.mkdir(exist_ok=True)
            source.chmod(0o2770 if claim else 0o755)
            for name, content, mode in self.files_of(volume):
                (source / name).write_bytes(content)
                (source / name).chmod(mode)
            run("chgrp", "-R", group, source)
            self.machine.run("mount", "--mkdir", "--bind", source, mount["mountPath"])

    def files_of(self, volume):
        if secret := volume.get("secret"):
            data = self.api.must("GET", f"{self.namespace}/secrets/{secret['secretName']}")["data"]
            return [(name, base64.b64decode(text), secret["defaultMode"]) for name, text in data.items()]
        if config := volume.get("configMap"):
            data = self.api.must("GET", f"{self.namespace}/configmaps/{config['name']}")["data"]
            return [(name, text.encode(), config["defaultMode"]) for name, text in data.items()]
        return []

    def environment(self, image):
        variables = {"PATH": f"{image}:/usr/bin:/bin"}
        metadata = self.pod["metadata"]
        for variable in self.container["env"]:
            path = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath")
            if path is None:
                value = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], variable["value"])
            elif label := re.fullmatch(r"metadata\.labels\['(.+)'\]", path):
                value = metadata["labels"].get(label[1], "")
            else:
                value = metadata[path.removeprefix("metadata.")]
            variables[variable["name"]] = value
        return variables

    def passes(self, probe):
        get = probe["httpGet"]
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == get["port"]]
        url = f"{get['scheme'].lower()}://{self.machine.address}:{port}{get['path']}"
        return subprocess.run(["curl", "-skf", "-o", "/dev/null", "-m", str(probe["timeoutSeconds"]), url]).returncode == 0

    def report(self, is_ready):
        now = datetime.now(timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
        address = self.machine.address
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
        status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "conditions": [ready]}
        self.api.must("PATCH", f"{self.namespace}/pods/{self.name}/status", {"status": status})

    def probe(self, process):
        """Probes until the pod is deleted or its process has ended."""
        probe = self.container["startupProbe"]
        is_ready = False
        failures = 0
        while not self.is_deleted.wait(probe["periodSeconds"]) and process.poll() is None:
            failures = 0 if self.passes(probe) else failures + 1
            if probe is self.container["startupProbe"]:
                probe = probe if failures else self.container["readinessProbe"]
            elif is_ready != (failures == 0 or (is_ready and failures < probe["failureThreshold"])):
                is_ready = not is_ready
                assert not is_ready or self.passes(self.container["livenessProbe"]), "a ready pod is not alive"
                self.report(is_ready)

    def run(self):
        self.report(False)
        with open(self.folder / "log", "w") as log:
            process = subprocess.Popen([*self.inside, *self.container["command"]], stdout=log, stderr=log)
        self.probe(process)
        if not self.is_deleted.is_set():
            self.report(False)
            self.is_deleted.wait()

        run(*self.inside, *self.container["lifecycle"]["preStop"]["exec"]["command"])
        process.terminate()
        process.wait(self.pod["spec"]["terminationGracePeriodSeconds"])
        self.machine.close()
        self.api.call("DELETE", f"{self.namespace}/pods/{self.name}?gracePeriodSeconds=0")


class Kubelet(threading.Thread):
    """`folder / "image"` has the binary. Each new pod gets an address that none has had."""

    def __init__(self, api, folder):
        super().__init__(daemon=True)
        self.api = api
        self.folder = folder
        self.hosts = folder / "hosts"
        self.pods = {}
        self.numbers = itertools.count(10)
        # The addresses of the ready pods of each service.
        self.endpoints = {}
        set_names(self.hosts, {})

    def run(self):
        while True:
            for pod in self.api.must("GET", "/api/v1/pods")["items"]:
                uid = pod["metadata"]["uid"]
                if uid not in self.pods and pod["spec"].get("nodeName"):
                    self.pods[uid] = Pod(self, pod, next(self.numbers))
                    self.pods[uid].start()
                if uid in self.pods and "deletionTimestamp" in pod["metadata"]:
                    self.pods[uid].is_deleted.set()
            self.publish_endpoints()
            time.sleep(LOOK_SECONDS)

    def publish_endpoints(self):
        names = {}
        endpoints = {}
        for part in self.api.must("GET", "/apis/discovery.k8s.io/v1/endpointslices")["items"]:
            service = part["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in filter(lambda it: it["conditions"]["ready"], part["endpoints"] or []):
                [address] = endpoint["addresses"]
                endpoints.setdefault(service, []).append(address)
                if "hostname" in endpoint:
                    names[f"{endpoint['hostname']}.{service}.{part['metadata']['namespace']}.svc.cluster.local"] = address
        set_names(self.hosts, names)
        self.endpoints = endpoints
