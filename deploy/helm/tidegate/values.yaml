# The steps are in docs/guide/kubernetes.md.

image:
  # Required: the image that was built from the Dockerfile.
  repository: ""
  # The default is the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# 1, or at least 3. Decommission the last nodes before you lower it.
replicas: 3

# Required: a secret with the keys `admin.token` and `cluster.secret`.
secret: ""

tls:
  # A secret with `tls.crt`, `tls.key` and `ca.crt`. It encrypts both doors and the traffic between the nodes.
  secret: ""

# Keys of the node's configuration (docs/guide/config.md), such as `log.level: debug`.
config: {}

storage:
  size: 100Gi
  # Empty means the default class.
  className: ""

resources:
  requests: {cpu: "1", memory: 2Gi}

# The label of a Kubernetes node whose value is the rack: this one, or topology.kubernetes.io/region.
# Kubernetes copies only these two to each pod, from version 1.35 on.
zoneLabel: topology.kubernetes.io/zone
# With false, two pods can share a machine. That is only for trials.
onePodPerMachine: true
nodeSelector: {}
tolerations: []
podAnnotations: {}

# Whether a new pod counts as started only when its replicas are in sync. That makes a rolling update safe.
waitUntilInSync: true

clusterDomain: cluster.local

# The service for HTTP and WebSocket. Any node answers any request, so it can be a load balancer.
service:
  type: ClusterIP
  annotations: {}

# These objects need the Prometheus Operator.
monitoring:
  enabled: false
  # Required with `enabled`: a secret whose key `token` may describe the cluster.
  tokenSecret: ""
  # The labels by which your Prometheus selects them.
  labels: {}
