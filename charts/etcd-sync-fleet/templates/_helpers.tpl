{{/*
The templates named etcd-sync.* are those of the synchronizer's chart: _synchronizer.tpl is a link to them.
The templates below take a program: (dict "root" . "app" "etcd-sync-hub" "values" .Values.hub), with further keys where stated.
*/}}

{{/*
The metadata of an object. Further keys: name (default: the program's), namespace (default: the release's; "" for none), and
clusterLocal (true for an object in a synchronized namespace that must not be copied).
*/}}
{{- define "fleet.metadata" -}}
metadata:
  name: {{ .name | default .app }}
  {{- with hasKey . "namespace" | ternary .namespace .root.Release.Namespace }}
  namespace: {{ quote . }}
  {{- end }}
  labels:
    {{- include "etcd-sync.labels" . | nindent 4 }}
    {{- if .clusterLocal }}
    fleet.etcd-sync.io/cluster-local: "true"
    {{- end }}
{{- end }}

{{/* A binding, and a role whose rules must follow. Further keys: those of fleet.metadata, and subjects (default: the program's account). */}}
{{- define "fleet.role" -}}
{{- $kind := and (hasKey . "namespace") (empty .namespace) | ternary "ClusterRole" "Role" -}}
{{- $account := dict "kind" "ServiceAccount" "name" .app "namespace" .root.Release.Namespace -}}
{{- with hasKey . "subjects" | ternary .subjects (list $account) -}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
{{ include "fleet.metadata" $ }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $.name | default $.app | quote }}}
subjects:
  {{- toYaml . | nindent 2 }}
{{ end -}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
{{ include "fleet.metadata" . }}
{{- end }}

{{/* A map as KEY=VALUE,KEY=VALUE. */}}
{{- define "fleet.pairs" -}}
{{- $pairs := list -}}
{{- range $key, $value := . }}{{ $pairs = append $pairs (printf "%s=%v" $key $value) }}{{ end -}}
{{ join "," $pairs }}
{{- end }}

{{/*
The arguments of a container. Further keys: flags (an empty value omits the flag, but reserves its name), and files (a list of the
flag, secret and key of each file; one without a Secret is omitted).
*/}}
{{- define "fleet.args" -}}
{{- $flags := deepCopy .flags -}}
{{- $_ := set $flags "feature-gates" (include "fleet.pairs" .values.featureGates) -}}
{{- $_ := set $flags "leader-elect-resource-namespace" .root.Release.Namespace -}}
{{- range .files }}{{ $_ := set $flags .flag (empty .secret | ternary "" (printf "/etc/etcd-sync/%s" .flag)) }}{{ end -}}
{{- range $flag, $value := .values.config }}
{{- $path := printf "%s.config.%s" (trimPrefix "etcd-sync-" $.app) $flag }}
{{- if not (regexMatch "^[a-z0-9]+(-[a-z0-9]+)*$" $flag) }}{{ fail (printf "%s: expected the name of a flag without the leading dashes" $path) }}{{ end }}
{{- if or (hasKey $flags $flag) (has $flag (list "config" "kubeconfig" "listen")) }}{{ fail (printf "%s: the chart sets this flag itself. Remove it, and see values.yaml" $path) }}{{ end }}
{{- $_ := set $flags $flag $value }}
{{- end -}}
args:
{{- range $flag, $value := $flags }}
{{- range kindIs "slice" $value | ternary $value (list $value) }}
{{- with kindIs "string" . | ternary . (toJson .) }}
  - {{ printf "--%s=%s" $flag . | quote }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* A Deployment. Further keys: those of fleet.args, env, ports, and restartOn (text whose change replaces the pods). */}}
{{- define "fleet.deployment" -}}
{{- $files := list -}}
{{- range .files }}{{ if .secret }}{{ $files = append $files . }}{{ end }}{{ end -}}
apiVersion: apps/v1
kind: Deployment
{{ include "fleet.metadata" . }}
spec:
  replicas: {{ .values.replicas }}
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: {{ .app }}}
  template:
    metadata:
      {{- $annotations := and .restartOn (dict "checksum/files" (sha256sum .restartOn)) }}
      {{- include "etcd-sync.podMetadata" (dict "root" .root "app" .app "values" .values "annotations" $annotations) | nindent 6 }}
    spec:
      serviceAccountName: {{ .app }}
      {{- include "etcd-sync.pullSecrets" .root | nindent 6 }}
      {{- with .values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      securityContext:
        {{- include "etcd-sync.podSecurity" .root | nindent 8 }}
      containers:
        - name: {{ .app }}
          image: {{ include "etcd-sync.imageOtherThanCore" (dict "root" .root "name" "etcd-sync-fleet") | quote }}
          imagePullPolicy: {{ .root.Values.image.pullPolicy }}
          command: [/usr/local/bin/{{ .app }}]
          {{- include "fleet.args" . | nindent 10 }}
          env:
            - {name: ETCD_SYNC_LISTEN, value: "[::]:8080"}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- with .env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8080}
            {{- range $name, $port := .ports }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- with .values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            {{- include "etcd-sync.containerSecurity" .root | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- if $files }}
            - {name: files, mountPath: /etc/etcd-sync, readOnly: true}
            {{- end }}
      volumes:
        # Helm's files include credentials, so they stay in memory.
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 512Mi}
      {{- with $files }}
        - name: files
          projected:
            defaultMode: 288 # 0440
            sources:
              {{- range . }}
              {{- include "etcd-sync.source" (dict "secret" .secret "key" .key "path" .flag) | nindent 14 }}
              {{- end }}
      {{- end }}
      {{- include "etcd-sync.placement" . | nindent 6 }}
{{- if .root.Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "fleet.metadata" . }}
spec:
  maxUnavailable: 1
  {{- if semverCompare ">=1.27.0-0" .root.Capabilities.KubeVersion.Version }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels: {app: {{ .app }}}
{{- end }}
{{- if .root.Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "fleet.metadata" . }}
spec:
  podSelector:
    matchLabels: {app: {{ .app }}}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{protocol: TCP, port: 8080}]
      {{- with .values.allowFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- range .ports }}
    - ports: [{protocol: TCP, port: {{ . }}}]
    {{- end }}
  # Other clusters can have any address and port.
  egress: [{}]
{{- end }}
{{- end }}
