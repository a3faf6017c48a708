{{- $name := include "tidegate.name" . -}}
{{- $scheme := include "tidegate.scheme" . -}}
{{- $host := printf "$(POD_NAME).%s" (include "tidegate.domain" .) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "tidegate.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready without a majority, so all start together. An update takes one at a time from the last pod down,
  # and does not look at the pods that it has not reached: check the health before it.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "tidegate.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tidegate.selector" . | nindent 8 }}
      annotations:
        # A changed configuration starts a rolling update.
        checksum/config: {{ include "tidegate.config" . | sha256sum }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      enableServiceLinks: false
      # A stop moves the leaders to other nodes, and answers the requests under way.
      terminationGracePeriodSeconds: 120
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      imagePullSecrets: {{- toYaml .Values.image.pullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      {{- if .Values.onePodPerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "tidegate.selector" . | nindent 18 }}
      {{- end }}
      # A hard rule would place no pod in a cluster without zones.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.zoneLabel }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "tidegate.selector" . | nindent 14 }}
      containers:
        - name: tidegate
          image: {{ required "set image.repository" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # The node's id is the number at the end of the pod's name.
          command: [sh, -c, 'exec tidegate serve --config /etc/tidegate/config/tidegate.toml --node-id "${POD_NAME##*-}"']
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: TIDEGATE_BROKER_RACK
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ .Values.zoneLabel }}']"}}
            - name: TIDEGATE_ADVERTISED_LISTENERS
              value: CLIENT://{{ $host }}:8080,PEER://{{ $host }}:8081,KAFKA://{{ $host }}:9092
            # For commands that are run in the pod.
            - name: TIDEGATE_SERVER
              value: {{ $scheme }}://{{ $host }}:8080
            {{- if .Values.tls.secret }}
            - {name: TIDEGATE_CA, value: /etc/tidegate/tls/ca.crt}
            {{- end }}
          ports:
            - {name: client, containerPort: 8080}
            - {name: peer, containerPort: 8081}
            - {name: kafka, containerPort: 9092}
          # A pod is not ready before this probe has passed, so an update waits until its replicas are in sync.
          # As a readiness probe it would take nodes out of service for one lagging replica. Catching up can take hours.
          startupProbe:
            httpGet: {path: "/readyz{{ if .Values.waitUntilInSync }}?in_sync{{ end }}", port: client, scheme: {{ upper $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1000000
          readinessProbe:
            httpGet: {path: /readyz, port: client, scheme: {{ upper $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          livenessProbe:
            httpGet: {path: /livez, port: client, scheme: {{ upper $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          lifecycle:
            # The services need a moment to stop sending new connections to the pod.
            preStop: {exec: {command: [sleep, "5"]}}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/tidegate}
            - {name: config, mountPath: /etc/tidegate/config, readOnly: true}
            - {name: secret, mountPath: /etc/tidegate/secret, readOnly: true}
            {{- if .Values.tls.secret }}
            - {name: tls, mountPath: /etc/tidegate/tls, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: secret
          secret: {secretName: {{ required "set secret; see docs/guide/kubernetes.md" .Values.secret }}, defaultMode: 0440}
        {{- if .Values.tls.secret }}
        - name: tls
          secret: {secretName: {{ .Values.tls.secret }}, defaultMode: 0440}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
