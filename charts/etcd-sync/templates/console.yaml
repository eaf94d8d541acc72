{{- $name := printf "etcd-sync-console-%s" .Release.Namespace }}
{{- $labels := include "etcd-sync.labels" (dict "root" . "app" "etcd-sync-console") }}
{{- $config := include "etcd-sync.consoleConfig" . }}
# The configuration of the runbook's commands: the pods' settings and console.flags.
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd-sync-console
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
data:
  config.yaml: |
    {{- $config | nindent 4 }}
{{- if .Values.console.enabled }}
{{- $told := fromYaml $config }}
{{- $restarts := get $told "restart-namespace" }}
{{- $lookup := get $told "lookup-pod" | default .Release.Namespace | splitList "/" | first }}
{{- /* The permissions that a switch needs in a namespace. */}}
{{- $pods := list
      (dict "apiGroups" (list "") "resources" (list "pods") "verbs" (list "get" "delete"))
      (dict "apiGroups" (list "apps") "resources" (list "deployments" "statefulsets" "daemonsets" "replicasets") "verbs" (list "get")) }}
{{- $exec := dict "apiGroups" (list "") "resources" (list "pods/exec") "verbs" (list "get" "create") }}
---
# Operators run commands in this pod: kubectl exec -it deploy/etcd-sync-console -- etcd-sync failover
apiVersion: apps/v1
kind: Deployment
metadata:
  name: etcd-sync-console
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  # Two replicas on different nodes, so that one is already running during an outage, without an image pull.
  replicas: 2
  selector:
    matchLabels: {app: etcd-sync-console}
  template:
    metadata:
      {{- $annotations := dict "checksum/config" (sha256sum $config) }}
      {{- include "etcd-sync.podMetadata" (dict "root" . "app" "etcd-sync-console" "values" .Values.console "annotations" $annotations) | nindent 6 }}
    spec:
      serviceAccountName: etcd-sync-console
      {{- include "etcd-sync.pullSecrets" . | nindent 6 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      securityContext:
        {{- include "etcd-sync.podSecurity" . | nindent 8 }}
      containers:
        - name: console
          image: {{ include "etcd-sync.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/etcd-sync, console]
          env:
            {{- include "etcd-sync.environment" . | nindent 12 }}
            - {name: ETCD_SYNC_CONFIG, value: /etc/etcd-sync/config.yaml}
            # Copies of the journal, and what `prune`, `accept` and `rejoin` save.
            - {name: HOME, value: /work}
            - {name: TMPDIR, value: /work}
          workingDir: /work
          resources:
            {{- toYaml .Values.console.resources | nindent 12 }}
          securityContext:
            {{- include "etcd-sync.containerSecurity" . | nindent 12 }}
          volumeMounts:
            {{- include "etcd-sync.mounts" . | nindent 12 }}
            - {name: work, mountPath: /work}
            {{- include "etcd-sync.consoleMount" . | nindent 12 }}
      volumes:
        {{- include "etcd-sync.files" (dict "root" . "configMap" "etcd-sync-console" "who" "console") | nindent 8 }}
        - name: work
          emptyDir: {}
        {{- include "etcd-sync.consoleVolume" . | nindent 8 }}
      {{- include "etcd-sync.placement" (dict "root" . "app" "etcd-sync-console" "controlPlane" (include "etcd-sync.needsNode" .)) | nindent 6 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcd-sync-console
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  # For a drill, and to prove that copies can be decrypted. Not `get`: with `*` this includes `pods/exec` and `nodes/proxy`.
  - {apiGroups: ["*"], resources: ["*"], verbs: [list]}
  # For trial pods, and to restart the pods that lack a sidecar after a promotion. A dry run needs `create` too.
  - {apiGroups: [""], resources: [pods], verbs: [get, create, delete]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  {{- if eq $restarts "all" }}
  {{- toYaml $pods | nindent 2 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: etcd-sync-console, namespace: {{ .Release.Namespace }}}]
{{- $probe := list
      (dict "apiGroups" (list "") "resources" (list "secrets") "verbs" (list "create"))
      (dict "apiGroups" (list "") "resources" (list "secrets") "resourceNames" (list "etcd-sync-encryption-probe") "verbs" (list "delete")) }}
{{- /* CoreDNS is restarted too. */}}
{{- $rights := dict "kube-system" $pods }}
{{- if ne $restarts "all" }}{{ $_ := set $rights $restarts $pods }}{{ end }}
{{- $_ := set $rights $lookup (append $pods $exec) }}
{{- $_ := set $rights .Release.Namespace (concat (get $rights .Release.Namespace | default list) $probe) }}
{{- range $namespace, $rules := $rights }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  {{- toYaml $rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: etcd-sync-console, namespace: {{ $.Release.Namespace }}}]
{{- end }}
{{- end }}
