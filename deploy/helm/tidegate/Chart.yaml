apiVersion: v2
name: tidegate
description: A durable event log over HTTP, WebSocket and Kafka's protocol
type: application
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.27.0-0"
