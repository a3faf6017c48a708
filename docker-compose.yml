# One node with Prometheus and Grafana beside it, for one machine: `docker compose up -d`
#   node        http://127.0.0.1:8080
#               127.0.0.1:9092         for Kafka's clients
#   Grafana     http://127.0.0.1:3000  opens with the node's dashboard
#   Prometheus  http://127.0.0.1:9090  has the alerts
# The nodes need no credentials, so every port is published on 127.0.0.1 only.
# Three nodes instead, on the ports 8091 to 8093 (Kafka: 9191 to 9193): `docker compose --profile cluster up -d node1 node2 node3`
name: tidegate
x-node: &node
  profiles: [cluster]
  build: .
  image: tidegate
  command: [serve, --data-dir, /var/lib/tidegate, --listen, "0.0.0.0:8080", --peer-listen, "0.0.0.0:8081", --kafka-listen, "0.0.0.0:9092", --insecure-listen]
  ulimits: {nofile: 65536}
  stop_grace_period: 1m
  restart: unless-stopped
x-cluster: &cluster
  TIDEGATE_CONTROLLER_QUORUM_VOTERS: 1@node1:8081,2@node2:8081,3@node3:8081
  # The peer ports are not published. Use a secret of your own if other containers share the network.
  TIDEGATE_CLUSTER_SECRET: only for trying it out
services:
  tidegate:
    build: .
    image: tidegate
    environment:
      # Where clients on this machine reach it.
      TIDEGATE_ADVERTISED_LISTENERS: CLIENT://127.0.0.1:8080,KAFKA://127.0.0.1:9092
      # Without this, clients and Prometheus need tokens.
      TIDEGATE_INSECURE_LISTEN: "true"
    ports: ["127.0.0.1:8080:8080", "127.0.0.1:9092:9092"]
    volumes: ["tidegate-data:/var/lib/tidegate"]
    ulimits: {nofile: 65536}
    # A stop answers the requests under way first.
    stop_grace_period: 1m
    restart: unless-stopped
  node1:
    <<: *node
    environment:
      <<: *cluster
      TIDEGATE_NODE_ID: "1"
      TIDEGATE_ADVERTISED_LISTENERS: CLIENT://127.0.0.1:8091,PEER://node1:8081,KAFKA://127.0.0.1:9191
    ports: ["127.0.0.1:8091:8080", "127.0.0.1:9191:9092"]
    volumes: ["node1-data:/var/lib/tidegate"]
  node2:
    <<: *node
    environment:
      <<: *cluster
      TIDEGATE_NODE_ID: "2"
      TIDEGATE_ADVERTISED_LISTENERS: CLIENT://127.0.0.1:8092,PEER://node2:8081,KAFKA://127.0.0.1:9192
    ports: ["127.0.0.1:8092:8080", "127.0.0.1:9192:9092"]
    volumes: ["node2-data:/var/lib/tidegate"]
  node3:
    <<: *node
    environment:
      <<: *cluster
      TIDEGATE_NODE_ID: "3"
      TIDEGATE_ADVERTISED_LISTENERS: CLIENT://127.0.0.1:8093,PEER://node3:8081,KAFKA://127.0.0.1:9193
    ports: ["127.0.0.1:8093:8080", "127.0.0.1:9193:9092"]
    volumes: ["node3-data:/var/lib/tidegate"]
  prometheus:
    image: prom/prometheus:v3.5.0
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./deploy/prometheus:/etc/prometheus:ro
      - prometheus-data:/prometheus
    restart: unless-stopped
  grafana:
    image: grafana/grafana:12.2.0
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/tidegate.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./deploy/grafana/provisioning/datasources:/etc/grafana/provisioning/datasources:ro
      - ./deploy/grafana/provisioning/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ./deploy/grafana/tidegate.json:/etc/grafana/dashboards/tidegate.json:ro
      - grafana-data:/var/lib/grafana
    restart: unless-stopped
volumes:
  tidegate-data:
  node1-data:
  node2-data:
  node3-data:
  prometheus-data:
  grafana-data:
