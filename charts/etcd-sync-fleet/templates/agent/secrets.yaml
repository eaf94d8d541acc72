{{- if .Values.agent.enabled }}
{{- $agent := dict "root" . "app" "etcd-sync-agent" }}
{{- if .Values.agent.parentURL }}
---
apiVersion: v1
kind: Secret
{{ include "fleet.metadata" (merge (dict "name" "clusternet-agent-cluster-registration") $agent) }}
data:
  parentURL: {{ b64enc .Values.agent.parentURL | quote }}
  regToken: {{ b64enc .Values.agent.token | quote }}
{{- end }}
{{- with .Values.agent.caBundle }}
---
apiVersion: v1
kind: Secret
{{ include "fleet.metadata" (merge (dict "name" "etcd-sync-agent-parent-ca") $agent) }}
data:
  ca.crt: {{ b64enc . | quote }}
{{- end }}
{{- end }}
