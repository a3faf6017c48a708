# Each pod has its name before it is ready, because the nodes need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tidegate.name" . }}-nodes
  labels:
    {{- include "tidegate.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "tidegate.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 8080, targetPort: client}
    - {name: peer, port: 8081, targetPort: peer}
    - {name: kafka, port: 9092, targetPort: kafka}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tidegate.name" . }}-http
  labels: {{- include "tidegate.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "tidegate.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 8080, targetPort: client, appProtocol: {{ include "tidegate.scheme" . }}}
---
# Kafka's clients begin here, and then call each pod by its own name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tidegate.name" . }}-kafka
  labels: {{- include "tidegate.labels" . | nindent 4 }}
spec:
  selector: {{- include "tidegate.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092, targetPort: kafka}
