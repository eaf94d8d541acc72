{{- if .Values.drill.enabled }}
{{- $labels := include "etcd-sync.labels" (dict "root" . "app" "etcd-sync-drill") }}
{{- /* Objects outside of the release's namespace need a separate name for each release. */}}
{{- $name := printf "etcd-sync-drill-%s" .Release.Namespace }}
{{- $pod := get (.Values.drill.flags | default dict) "lookup-pod" | default (get (include "etcd-sync.consoleConfig" . | fromYaml) "lookup-pod") }}
{{- if and $pod (ne (len (splitList "/" $pod)) 3) }}{{ fail (printf "lookup-pod: expected NAMESPACE/KIND/NAME, such as cpaas-system/Deployment/sentry, but got %s" $pod) }}{{ end }}
{{- $place := $pod | default .Release.Namespace | splitList "/" | first }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcd-sync-drill
  namespace: {{ .Release.Namespace }}
  labels:
    {{- $labels | nindent 4 }}
spec:
  schedule: {{ quote .Values.drill.schedule }}
  # Concurrent drills would use the same DNS name.
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  successfulJobsHistoryLimit: 7
  failedJobsHistoryLimit: 7
  jobTemplate:
    spec:
      # NOT READY is a result, so a retry is useless.
      backoffLimit: 0
      activeDeadlineSeconds: 1800
      template:
        metadata:
          {{- include "etcd-sync.podMetadata" (dict "root" . "app" "etcd-sync-drill" "values" .Values.drill) | nindent 10 }}
        spec:
          serviceAccountName: etcd-sync-drill
          restartPolicy: Never
          {{- include "etcd-sync.pullSecrets" . | nindent 10 }}
          # Time for the drill to remove its DNS record.
          terminationGracePeriodSeconds: 60
          securityContext:
            {{- include "etcd-sync.podSecurity" . | nindent 12 }}
          containers:
            - name: drill
              image: {{ include "etcd-sync.image" . | quote }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              command: [/usr/local/bin/etcd-sync]
              args:
                - drill
                - --config=/etc/etcd-sync/config.yaml
                {{- include "etcd-sync.drillFlags" . | nindent 16 }}
              env:
                {{- include "etcd-sync.environment" . | nindent 16 }}
              resources:
                {{- toYaml .Values.drill.resources | nindent 16 }}
              securityContext:
                {{- include "etcd-sync.containerSecurity" . | nindent 16 }}
              volumeMounts:
                {{- include "etcd-sync.mounts" . | nindent 16 }}
                {{- include "etcd-sync.consoleMount" . | nindent 16 }}
                {{- with .Values.drill.secret }}
                - {name: drill, mountPath: /etc/etcd-sync-drill, readOnly: true}
                {{- end }}
          volumes:
            {{- include "etcd-sync.files" (dict "root" . "configMap" "etcd-sync-console" "who" "drill") | nindent 12 }}
            {{- include "etcd-sync.consoleVolume" . | nindent 12 }}
            {{- with .Values.drill.secret }}
            - name: drill
              secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440
            {{- end }}
          {{- include "etcd-sync.placement" (dict "root" . "app" "etcd-sync-drill" "controlPlane" (include "etcd-sync.needsNode" .)) | nindent 10 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcd-sync-drill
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
  # It lists every kind of object, including Secrets. Not `get`: with `*` this includes `pods/exec` and `nodes/proxy`.
  - {apiGroups: ["*"], resources: ["*"], verbs: [list]}
  # For trial pods, and to find the pods that hold old state after a switch, in all namespaces.
  - {apiGroups: [""], resources: [pods], verbs: [get, create, delete]}
  - {apiGroups: [apps], resources: [deployments, statefulsets, daemonsets, replicasets], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: etcd-sync-drill, namespace: {{ .Release.Namespace }}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $place }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  # To resolve the platform's name inside the cluster, in the namespace of --lookup-pod.
  - {apiGroups: [""], resources: [pods/exec], verbs: [get, create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $place }}
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: etcd-sync-drill, namespace: {{ .Release.Namespace }}}]
{{- end }}
