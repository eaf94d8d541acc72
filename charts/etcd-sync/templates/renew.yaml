{{- if include "etcd-sync.renews" . }}
{{- $labels := include "etcd-sync.labels" (dict "root" . "app" "etcd-sync-renew") }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcd-sync-renew
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-sync-renew
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  # No permission to create: it cannot be limited to a name, and the bootstrap Job has created them.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: {{ include "etcd-sync.made" . }}
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-sync-renew
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: etcd-sync-renew}
subjects: [{kind: ServiceAccount, name: etcd-sync-renew, namespace: {{ .Release.Namespace }}}]
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcd-sync-renew
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  schedule: {{ quote .Values.standby.renew }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 1
  failedJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 240
      # Exit code 1 is a refusal. A retry would have the same result.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: {containerName: bootstrap, operator: In, values: [1]}
      template:
        {{- include "etcd-sync.bootstrapPod" (dict "root" . "app" "etcd-sync-renew" "configMap" "etcd-sync-config" "only" "--renew") | nindent 8 }}
{{- end }}
