{{/* The name of all objects. A pod's name and its revision add to it, and labels have at most 63 characters. */}}
{{- define "tidegate.name" -}}
{{- ternary .Release.Name (printf "%s-tidegate" .Release.Name) (contains "tidegate" .Release.Name) | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- define "tidegate.selector" -}}
app.kubernetes.io/name: tidegate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "tidegate.labels" -}}
{{ include "tidegate.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* The DNS name below which each pod has its own. */}}
{{- define "tidegate.domain" -}}
{{ include "tidegate.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "tidegate.scheme" -}}
{{ if .Values.tls.secret }}https{{ else }}http{{ end }}
{{- end -}}

{{/* The first three pods found the cluster, and later ones join it. So more replicas restart no pod. */}}
{{- define "tidegate.initialVoters" -}}
{{- $voters := list -}}
{{- range until (min 3 .Values.replicas | int) -}}
{{- $voters = append $voters (printf "%d@%s-%d.%s:8081" . (include "tidegate.name" $) . (include "tidegate.domain" $)) -}}
{{- end -}}
{{- join "," $voters -}}
{{- end -}}

{{/* The configuration that all nodes share, in TOML. */}}
{{- define "tidegate.config" -}}
{{- $config := dict
  "log.dirs" "/var/lib/tidegate/data"
  "log.format" "json"
  "listeners" "CLIENT://0.0.0.0:8080,PEER://0.0.0.0:8081,KAFKA://0.0.0.0:9092"
  "controller.quorum.voters" (include "tidegate.initialVoters" .)
  "cluster.secret.file" "/etc/tidegate/secret/cluster.secret"
  "auth.admin.token.file" "/etc/tidegate/secret/admin.token"
-}}
{{- if .Values.tls.secret -}}
{{- $config = merge $config (dict
  "tls.certificate.file" "/etc/tidegate/tls/tls.crt"
  "tls.key.file" "/etc/tidegate/tls/tls.key"
  "tls.peer.certificate.file" "/etc/tidegate/tls/tls.crt"
  "tls.peer.key.file" "/etc/tidegate/tls/tls.key"
  "tls.peer.ca.file" "/etc/tidegate/tls/ca.crt"
) -}}
{{- end -}}
{{- range $key, $value := .Values.config -}}
{{- /* Helm reads a number as a float, and would print a large one with an exponent. */ -}}
{{- $_ := set $config $key (ternary $value (toJson $value) (kindIs "string" $value)) -}}
{{- end -}}
{{- range $key, $value := $config }}
{{ quote $key }} = {{ toJson $value }}
{{- end }}
{{- end -}}
