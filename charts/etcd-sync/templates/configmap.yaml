{{- /* The platform's controllers take a ConfigMap named etcd-sync for the mark of a standby. */ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd-sync-config
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "etcd-sync.labels" (dict "root" . "app" "etcd-sync") | nindent 4 }}
data:
  config.yaml: |
    {{- include "etcd-sync.config" . | nindent 4 }}
  # For the uninstall hook.
  helm-revision: {{ quote .Release.Revision }}
  {{- with get (include "etcd-sync.consoleConfig" . | fromYaml) "silent-for" }}
  silent-for: {{ quote . }}
  {{- end }}
