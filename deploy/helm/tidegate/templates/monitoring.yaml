{{- if .Values.monitoring.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "tidegate.name" . }}
  labels:
    {{- include "tidegate.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # This service also has the pods that are not ready.
  selector:
    matchLabels:
      {{- include "tidegate.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: client
      interval: 15s
      scheme: {{ include "tidegate.scheme" . }}
      authorization:
        credentials: {name: {{ required "set monitoring.tokenSecret" .Values.monitoring.tokenSecret }}, key: token}
      {{- if .Values.tls.secret }}
      tlsConfig:
        serverName: {{ include "tidegate.name" . }}-0.{{ include "tidegate.domain" . }}
        ca: {secret: {name: {{ .Values.tls.secret }}, key: ca.crt}}
      {{- end }}
      relabelings:
        # The alerts and the dashboard look for this job. A pod's name outlasts its address.
        - {action: replace, targetLabel: job, replacement: tidegate}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "tidegate.name" . }}
  labels:
    {{- include "tidegate.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- .Files.Get "alerts.yml" | nindent 2 }}
{{- end }}
