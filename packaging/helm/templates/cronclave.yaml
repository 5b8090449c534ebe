{{- $image := printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) }}
{{- $peers := printf "%s-peers" .Release.Name }}
{{- $join := list }}
{{- range $n := until (int .Values.servers) }}
{{- $join = append $join (printf "%s-%d.%s" $.Release.Name $n $peers) }}
{{- end }}
{{- $any := ternary "[::]" "0.0.0.0" (eq (toString .Values.ipv6) "true") }}
{{- $secure := eq (toString .Values.secure) "true" }}
{{- if and $secure (not .Values.encryptSecret) }}{{ fail "secure needs encryptSecret: a Secret with the key encrypt" }}{{ end }}
{{- $settings := default dict .Values.settings }}
{{- $https := or (eq (toString (dig "https" $secure $settings)) "true") (hasKey $settings "http-cert-file") }}
{{- range .Values.extraEnv }}{{ if eq .name "CRONCLAVE_HTTP_CERT_FILE" }}{{ $https = true }}{{ end }}{{ end }}
{{- $scheme := ternary "HTTPS" "HTTP" $https }}
{{- /* A server that waits for disk space has no certificate yet, so only the port of the metrics answers. */}}
{{- $liveness := hasKey $settings "metrics-addr" | ternary (printf "http, scheme: %s" $scheme) "metrics" }}
{{- /* Helm reads each number as a float, which it would print as 1e+06. */}}
{{- define "cronclave.text" }}{{ kindIs "string" . | ternary . (toJson .) }}{{ end }}
{{- define "cronclave.key" }}
{{- with .Values.encryptSecret }}
- name: CRONCLAVE_ENCRYPT
  valueFrom: { secretKeyRef: { name: {{ . | quote }}, key: encrypt } }
{{- end }}
{{- end }}
{{- define "cronclave.env" }}
- name: CRONCLAVE_NODE_NAME
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: POD_IP
  valueFrom: { fieldRef: { fieldPath: status.podIP } }
- name: CRONCLAVE_BIND_ADDR
  value: $(POD_IP)
{{- if not (hasKey (default dict .Values.settings) "stop-timeout") }}
- name: CRONCLAVE_STOP_TIMEOUT
  value: {{ int64 .Values.terminationGracePeriodSeconds }}s
{{- end }}
{{- range $name, $value := .Values.settings }}
{{- if kindIs "map" $value }}{{ fail (printf "settings.%s is a map: write a value or a list" $name) }}{{ end }}
{{- $entries := list }}
{{- range kindIs "slice" $value | ternary $value (list $value) }}
{{- $entry := include "cronclave.text" . }}
{{- if and (kindIs "slice" $value) (contains "," (regexReplaceAll "\"[^\"]*\"|'[^']*'" $entry "")) }}
{{- fail (printf "an entry of settings.%s has a comma outside quotes, which would split it" $name) }}
{{- end }}
{{- $entries = append $entries $entry }}
{{- end }}
{{- if not (kindIs "invalid" $value) }}
- name: CRONCLAVE_{{ $name | upper | replace "-" "_" }}
  value: {{ join (has $name (list "tag" "tags") | ternary " " ",") $entries | quote }}
{{- end }}
{{- end }}
{{- end }}
{{- /* Continues the list `env` of a container. Takes the values of the servers or of the agents. */}}
{{- define "cronclave.extras" }}
{{- with .extraEnv }}{{ toYaml . | nindent 2 }}{{ end }}
{{- with .extraEnvFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
volumeMounts:
  - { name: data, mountPath: /data }
{{- with .extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
{{- define "cronclave.pod" }}
# Kubernetes would set variables that look like settings.
enableServiceLinks: false
terminationGracePeriodSeconds: {{ int64 .Values.terminationGracePeriodSeconds }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile: {{ default (dict "type" "RuntimeDefault") .Values.seccompProfile | toJson }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - {{ kindIs "map" . | ternary . (dict "name" (toString .)) | toJson }}
  {{- end }}
{{- end }}
{{- if .Values.runPods }}
serviceAccountName: {{ .Release.Name }}
{{- end }}
{{- end }}
{{- if .Values.runPods }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}
  labels: { app.kubernetes.io/name: cronclave, app.kubernetes.io/instance: {{ .Release.Name }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Release.Name }}
  labels: { app.kubernetes.io/name: cronclave, app.kubernetes.io/instance: {{ .Release.Name }} }
rules:
  - { apiGroups: [""], resources: [pods], verbs: [create, get, list, watch, delete] }
  - { apiGroups: [""], resources: [pods/log], verbs: [get] }
  # Keeps the secrets of a job out of its pod. Kubernetes deletes the Secret with the pod.
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name }}
  labels: { app.kubernetes.io/name: cronclave, app.kubernetes.io/instance: {{ .Release.Name }} }
subjects: [{ kind: ServiceAccount, name: {{ .Release.Name }} }]
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }} }
---
{{- end }}
# The addresses of the servers. They find each other before any is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $peers }}
  labels: { app.kubernetes.io/name: cronclave, app.kubernetes.io/instance: {{ .Release.Name }} }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/instance: {{ .Release.Name }}, app.kubernetes.io/component: server }
  ports:
    - { name: peers, port: 6868 }
    - { name: gossip, port: 8946, protocol: UDP }
---
# The API and the page.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: { app.kubernetes.io/name: cronclave, app.kubernetes.io/instance: {{ .Release.Name }} }
spec:
  selector: { app.kubernetes.io/instance: {{ .Release.Name }}, app.kubernetes.io/component: server }
  ports:
    - { name: http, port: 8080 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: { app.kubernetes.io/name: cronclave, app.kubernetes.io/instance: {{ .Release.Name }} }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/instance: {{ .Release.Name }}, app.kubernetes.io/component: server }
---
# A server is known by its name and its volume. Its address may be another one after each start, and that
# of all servers at once.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: { app.kubernetes.io/name: cronclave, app.kubernetes.io/instance: {{ .Release.Name }} }
spec:
  replicas: {{ .Values.servers }}
  serviceName: {{ $peers }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/instance: {{ .Release.Name }}, app.kubernetes.io/component: server }
  template:
    metadata:
      labels:
        app.kubernetes.io/name: cronclave
        app.kubernetes.io/instance: {{ .Release.Name }}
        app.kubernetes.io/component: server
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "9422" }
    spec:
      {{- include "cronclave.pod" . | indent 6 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/instance: {{ .Release.Name }}
                    app.kubernetes.io/component: server
      containers:
        - name: cronclave
          image: {{ $image | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - { name: CRONCLAVE_SERVER, value: "true" }
            - { name: CRONCLAVE_BOOTSTRAP_EXPECT, value: {{ .Values.servers | quote }} }
            - { name: CRONCLAVE_RETRY_JOIN, value: {{ join "," $join | quote }} }
            - { name: CRONCLAVE_RETRY_INTERVAL, value: 5s }
            - { name: CRONCLAVE_HTTP_ADDR, value: "{{ $any }}:8080" }
            - { name: CRONCLAVE_METRICS_ADDR, value: "{{ $any }}:9422" }
            {{- if $secure }}
            {{- $service := printf "%s.%s" .Release.Name .Release.Namespace }}
            {{- $names := printf "%s,%s,%s.svc,%s.svc.cluster.local" .Release.Name $service $service $service }}
            {{- range $name, $value := dict "https" "true" "https-names" $names "run-jobs" "false" }}
            {{- if not (hasKey $settings $name) }}
            - { name: CRONCLAVE_{{ $name | upper | replace "-" "_" }}, value: {{ $value | quote }} }
            {{- end }}
            {{- end }}
            {{- end }}
            {{- include "cronclave.key" . | indent 12 }}
            {{- include "cronclave.env" . | indent 12 }}
          {{- include "cronclave.extras" .Values | indent 10 }}
          ports:
            - { name: http, containerPort: 8080 }
            - { name: metrics, containerPort: 9422 }
            - { name: peers, containerPort: 6868 }
            - { name: gossip, containerPort: 8946, protocol: UDP }
          readinessProbe: { httpGet: { path: "/health?ready", port: http, scheme: {{ $scheme }} }, periodSeconds: 5 }
          livenessProbe: { httpGet: { path: /health, port: {{ $liveness }} }, periodSeconds: 10, failureThreshold: 6 }
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      {{- with .Values.extraVolumes }}
      volumes: {{- toYaml . | nindent 8 }}
      {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage.size }} } }
{{- if .Values.agents.replicas }}
---
# Pods that only run jobs. Each has a name of its own, and is forgotten a day after it has gone.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-agents
  labels: { app.kubernetes.io/name: cronclave, app.kubernetes.io/instance: {{ .Release.Name }} }
spec:
  replicas: {{ .Values.agents.replicas }}
  selector:
    matchLabels: { app.kubernetes.io/instance: {{ .Release.Name }}, app.kubernetes.io/component: agent }
  template:
    metadata:
      labels:
        app.kubernetes.io/name: cronclave
        app.kubernetes.io/instance: {{ .Release.Name }}
        app.kubernetes.io/component: agent
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "9422" }
    spec:
      {{- include "cronclave.pod" . | indent 6 }}
      containers:
        - name: cronclave
          image: {{ $image | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - { name: CRONCLAVE_RETRY_JOIN, value: {{ join "," $join | quote }} }
            - { name: CRONCLAVE_RETRY_INTERVAL, value: 5s }
            - { name: CRONCLAVE_METRICS_ADDR, value: "{{ $any }}:9422" }
            {{- with .Values.agents.tags }}
            {{- $tags := list }}
            {{- range $key, $value := . }}
            {{- $tag := printf "%s=%s" $key (include "cronclave.text" $value) }}
            {{- if regexMatch "\\s" $tag }}{{ fail (printf "agents.tags.%s has a space, which would split it" $key) }}{{ end }}
            {{- $tags = append $tags $tag }}
            {{- end }}
            - { name: CRONCLAVE_TAG, value: {{ join " " $tags | quote }} }
            {{- end }}
            {{- if $secure }}
            - name: CRONCLAVE_JOIN_TOKEN
              valueFrom: { secretKeyRef: { name: {{ default (printf "%s-join" .Release.Name) .Values.agents.joinSecret | quote }}, key: join-token } }
            {{- else }}
            {{- include "cronclave.key" . | indent 12 }}
            {{- end }}
            {{- include "cronclave.env" . | indent 12 }}
          {{- include "cronclave.extras" .Values.agents | indent 10 }}
          ports:
            - { name: metrics, containerPort: 9422 }
          livenessProbe: { httpGet: { path: /health, port: metrics }, periodSeconds: 10, failureThreshold: 6 }
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      volumes:
        - { name: data, emptyDir: {} }
        {{- with .Values.agents.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
