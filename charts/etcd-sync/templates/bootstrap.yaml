{{- if .Values.bootstrap.enabled }}
{{- $labels := include "etcd-sync.labels" (dict "root" . "app" "etcd-sync-bootstrap") }}
{{- $fromHost := include "etcd-sync.fromHost" . }}
{{- $when := "pre-install,pre-upgrade" }}
{{- /* cert-manager issues the certificate after the first hook; the synchronizer runs the same preflight before it copies. */}}
{{- $skip := or .Values.bootstrap.skipPreflight (and .Values.certManager.enabled .Release.IsInstall) }}
{{- /* Hooks run before the other objects of the release exist, so they create what they need, and delete it afterwards. */}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcd-sync-bootstrap
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "etcd-sync.hook" (list $when "-10") | nindent 4 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd-sync-bootstrap
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "etcd-sync.hook" (list $when "-10") | nindent 4 }}
data:
  config.yaml: |
    {{- include "etcd-sync.config" . | nindent 4 }}
  console.yaml: |
    {{- include "etcd-sync.consoleConfig" . | nindent 4 }}
{{- if .Values.networkPolicy.enabled }}
---
{{ include "etcd-sync.networkPolicy" (dict "root" . "app" "etcd-sync-bootstrap" "hook" (list $when "-10")) }}
{{- end }}
{{- $stagesToken := include "etcd-sync.stagesToken" . }}
{{- with and (not .Values.active_cluster_token_secret_ref) .Values.active_cluster_token }}
{{- /* The platform's guide passes a JWT in base64. Other tokens may look like base64 too, and stay as they are. */}}
{{- $decoded := b64dec . | trim }}
{{- $token := regexMatch "^eyJ[-_A-Za-z0-9]+([.][-_A-Za-z0-9]+){2}$" $decoded | ternary $decoded . }}
{{- $vip := include "etcd-sync.primaryVip" $ }}
{{- $there := lookup "v1" "Secret" $.Release.Namespace (include "etcd-sync.tokenSecret" $) | default dict }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ if $stagesToken }}etcd-sync-new-token{{ else }}{{ include "etcd-sync.tokenSecret" $ }}{{ end }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- if $stagesToken }}
    {{- include "etcd-sync.hook" (list $when "-10") | nindent 4 }}
    {{- else }}
    # The Secret outlives the hook, because the pods use it too.
    helm.sh/hook: {{ $when }}
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation
    etcd-sync/active-cluster-vip: {{ quote $vip }}
    {{- end }}
{{- if eq (dig "metadata" "annotations" "etcd-sync/active-cluster-vip" $vip $there) $vip }}
{{- with dig "data" "ca.crt" "" $there }}
data:
  # The API server's CA certificate, unless it is known to belong to another address.
  ca.crt: {{ . }}
{{- end }}
{{- end }}
stringData:
  token: {{ quote $token }}
{{- end }}
{{- $secrets := include "etcd-sync.made" . | fromJsonArray }}
{{- if $stagesToken }}{{ $secrets = append $secrets (include "etcd-sync.tokenSecret" .) | uniq }}{{ end }}
{{- if $secrets }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-sync-bootstrap
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "etcd-sync.hook" (list $when "-10") | nindent 4 }}
rules:
  # The Secrets that the Job creates. Permission to create cannot be limited to a name.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: {{ toJson $secrets }}
    verbs: [get, update]
  {{- if include "etcd-sync.makesPrimary" . }}
  # Where the cluster has cert-manager, it issues the client certificate.
  - {apiGroups: [cert-manager.io], resources: [issuers, certificates], verbs: [create]}
  # For the cleanup if cert-manager does not issue the certificate.
  - apiGroups: [cert-manager.io]
    resources: [issuers, certificates]
    resourceNames: [remote-etcd-issuer, {{ .Values.primary.clientSecret }}]
    verbs: [delete]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-sync-bootstrap
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- include "etcd-sync.hook" (list $when "-9") | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: etcd-sync-bootstrap}
subjects: [{kind: ServiceAccount, name: etcd-sync-bootstrap, namespace: {{ .Release.Namespace }}}]
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: etcd-sync-bootstrap
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    # The Job stays for a week, so that its log can be read; if it failed, Helm 4 also prints it.
    helm.sh/hook: {{ $when }}
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 2
  ttlSecondsAfterFinished: 604800
  # Shorter than Helm's time-out, so that the Job reports the reason.
  activeDeadlineSeconds: 240
  # Exit code 1 means that the clusters are incompatible. A retry would have the same result.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {containerName: bootstrap, operator: In, values: [1]}
  template:
    {{- include "etcd-sync.bootstrapPod" (dict "root" . "app" "etcd-sync-bootstrap" "configMap" "etcd-sync-bootstrap" "only" (ternary "--skip-preflight" "" $skip)) | nindent 4 }}
{{- end }}
