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
{{- with and $stagesToken .Values.active_cluster_token }}
{{- /* The platform's guide passes a JWT in base64. Other tokens may look like base64 too, and stay as they are. */}}
{{- $decoded := b64dec . | trim }}
{{- $token := regexMatch "^eyJ[-_A-Za-z0-9]+([.][-_A-Za-z0-9]+){2}$" $decoded | ternary $decoded . }}
---
apiVersion: v1
kind: Secret
metadata:
  name: etcd-sync-new-token
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
  annotations:
    {{- /* Older versions of Helm keep this Secret if the Job fails. As a hook of the uninstallation, it is deleted then. */}}
    {{- include "etcd-sync.hook" (list (print $when ",pre-delete") "-10") | nindent 4 }}
stringData:
  token: {{ quote $token }}
{{- end }}
{{- $secrets := include "etcd-sync.made" . | fromJsonArray }}
{{- if $stagesToken }}{{ $secrets = append $secrets (include "etcd-sync.tokenSecret" .) | uniq }}{{ end }}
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
  {{- include "etcd-sync.ownerRules" . | nindent 2 }}
  {{- if $secrets }}
  # The Secrets that the Job creates. Permission to create cannot be limited to a name.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: {{ toJson $secrets }}
    verbs: [get, update]
  {{- end }}
  {{- if include "etcd-sync.makesPrimary" . }}
  # Where the cluster has cert-manager, it issues the client certificate.
  - {apiGroups: [cert-manager.io], resources: [issuers, certificates], verbs: [create]}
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
