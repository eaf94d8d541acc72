{{- if .Values.hub.enabled }}
{{- $metrics := .Values.metrics }}
{{- $metadata := include "fleet.metadata" (dict "root" . "app" "etcd-sync-hub") | fromYaml }}
{{- $_ := merge $metadata.metadata.labels (include "etcd-sync.metricsLabels" . | fromJson) }}
{{- if include "etcd-sync.wanted" (dict "root" . "value" $metrics.serviceMonitor "kind" "ServiceMonitor") }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ toYaml $metadata }}
spec:
  selector:
    matchLabels: {app: etcd-sync-hub}
  endpoints:
    - port: http
      path: /metrics
      interval: 30s
      {{- with .Values.hub.tokenSecret }}
      authorization:
        credentials: {name: {{ quote . }}, key: token}
      {{- end }}
{{- end }}
{{- if include "etcd-sync.wanted" (dict "root" . "value" $metrics.rules "kind" "PrometheusRule") }}
{{- $docs := $metrics.docsUrl | default "docs" | trimSuffix "/" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ toYaml $metadata }}
spec:
  {{- .Files.Get "files/alerts.yaml" | replace "runbook_url: docs/" (printf "runbook_url: %s/" $docs) | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- end }}
