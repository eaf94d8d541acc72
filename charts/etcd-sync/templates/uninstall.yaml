{{- if .Values.uninstall.activate }}
{{- $app := "etcd-sync-before-uninstall" }}
{{- $labels := include "etcd-sync.labels" (dict "root" . "app" $app) }}
{{- $when := "pre-delete" }}
{{- /* After a failed installation the other objects of the release do not exist, so this hook has its own. */}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $app }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "etcd-sync.hook" (list $when "-10") | nindent 4 }}
data:
  config.yaml: |
    {{- include "etcd-sync.config" . | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $app }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "etcd-sync.hook" (list $when "-10") | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $app }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "etcd-sync.hook" (list $when "-10") | nindent 4 }}
rules:
  {{- include "etcd-sync.ownerRules" . | nindent 2 }}
  - {apiGroups: [apps], resources: [deployments], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $app }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "etcd-sync.hook" (list $when "-9") | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $app }}}
subjects: [{kind: ServiceAccount, name: {{ $app }}, namespace: {{ .Release.Namespace }}}]
{{- /* Objects outside of the release's namespace need a separate name for each release. */}}
{{- $name := printf "%s-%s" $app .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "etcd-sync.hook" (list $when "-10") | nindent 4 }}
rules:
  # To restart the pods that lack a sidecar after a promotion. A dry run needs `create` too.
  - {apiGroups: [""], resources: [pods], verbs: [list, create]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  # For the preflight before a promotion.
  - {apiGroups: [platform.tkestack.io], resources: [machines], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "etcd-sync.hook" (list $when "-9") | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $app }}, namespace: {{ .Release.Namespace }}}]
{{- if .Values.networkPolicy.enabled }}
---
{{ include "etcd-sync.networkPolicy" (dict "root" . "app" $app "everywhere" true "hook" (list $when "-10")) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $app }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    # The Job stays for a week, so that its log can be read; Helm 4 also prints it.
    helm.sh/hook: {{ $when }}
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  backoffLimit: 2
  ttlSecondsAfterFinished: 604800
  # Shorter than Helm's time-out, so that the Job reports the reason. silent-for can add ten minutes.
  activeDeadlineSeconds: {{ if get (include "etcd-sync.consoleConfig" . | fromYaml) "silent-for" }}840{{ else }}240{{ end }}
  # Exit code 1 means that uninstalling is unsafe. A retry would have the same result.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {containerName: before-uninstall, operator: In, values: [1]}
  template:
    metadata:
      {{- include "etcd-sync.podMetadata" (dict "root" . "app" $app "values" .Values.uninstall) | nindent 6 }}
    spec:
      serviceAccountName: {{ $app }}
      restartPolicy: Never
      {{- include "etcd-sync.pullSecrets" . | nindent 6 }}
      securityContext:
        {{- include "etcd-sync.podSecurity" . | nindent 8 }}
      containers:
        - name: before-uninstall
          image: {{ include "etcd-sync.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/local/bin/etcd-sync]
          args: [before-uninstall, --config=/etc/etcd-sync/config.yaml]
          env:
            {{- include "etcd-sync.environment" . | nindent 12 }}
            - name: ETCD_SYNC_SILENT_FOR
              valueFrom: {configMapKeyRef: {name: etcd-sync-config, key: silent-for, optional: true}}
            - {name: HELM_RELEASE, value: {{ quote .Release.Name }}}
            - name: HELM_REVISION
              valueFrom: {configMapKeyRef: {name: etcd-sync-config, key: helm-revision, optional: true}}
          resources:
            {{- toYaml (.Values.uninstall.resources | default dict) | nindent 12 }}
          securityContext:
            {{- include "etcd-sync.containerSecurity" . | nindent 12 }}
          volumeMounts:
            {{- include "etcd-sync.mounts" . | nindent 12 }}
      volumes:
        {{- include "etcd-sync.files" (dict "root" . "configMap" $app "who" "uninstall") | nindent 8 }}
      {{- include "etcd-sync.placement" (dict "root" . "app" $app "controlPlane" (include "etcd-sync.needsNode" .)) | nindent 6 }}
{{- end }}
