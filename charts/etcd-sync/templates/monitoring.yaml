{{- $metrics := .Values.metrics }}
{{- $selected := include "etcd-sync.metricsLabels" . | fromJson }}
{{- if include "etcd-sync.wanted" (dict "root" . "value" $metrics.serviceMonitor "kind" "ServiceMonitor") }}
{{- range $app := list "etcd-sync" "etcd-sync-monitor" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $app }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- merge (dict) $selected (include "etcd-sync.labels" (dict "root" $ "app" $app) | fromYaml) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {app: {{ $app }}}
  namespaceSelector:
    matchNames: [{{ $.Release.Namespace }}]
  endpoints:
    - port: http
      path: /metrics
      interval: 30s
      {{- with and (eq $app "etcd-sync-monitor") $.Values.monitor.tlsSecret }}
      scheme: https
      tlsConfig:
        # Prometheus trusts the certificate itself, because the Secret may have no ca.crt.
        ca: {secret: {name: {{ quote . }}, key: tls.crt}}
        serverName: {{ $.Values.monitor.tlsServerName | default (printf "%s.%s.svc" $app $.Release.Namespace) | quote }}
      {{- end }}
      {{- with and (eq $app "etcd-sync-monitor") $.Values.monitor.tokenSecret }}
      authorization:
        credentials: {name: {{ . }}, key: token}
      {{- end }}
{{- end }}
{{- end }}
{{- if include "etcd-sync.wanted" (dict "root" . "value" $metrics.rules "kind" "PrometheusRule") }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: etcd-sync
  namespace: {{ .Release.Namespace }}
  labels:
    {{- merge (dict) $selected (include "etcd-sync.labels" (dict "root" . "app" "etcd-sync-monitor") | fromYaml) | toYaml | nindent 4 }}
spec:
  {{- /* Only this release: another link's metrics are not relevant here. */}}
  {{- $own := printf "namespace=%q" .Release.Namespace }}
  {{- $metric := "((?:etcd_sync|kube_cronjob)_[a-z_]+)" }}
  {{- /* Comparisons are not more frequent than monitor_check_interval. */}}
  {{- $window := printf "verdict!=\"unknown\"}[%dm]" (int (max 10 (add 5 (mul 2 (int .Values.monitor_check_interval))))) }}
  groups:
    {{- range (.Files.Get "files/alerts.yaml" | replace "-n cpaas-system" (printf "-n %s" .Release.Namespace) | replace "runbook_url: docs/" (printf "runbook_url: %s/" (trimSuffix "/" ($metrics.docsUrl | default "docs"))) | fromYaml).groups }}
    - name: {{ .name }}
      rules:
        {{- range .rules }}
        {{- $expr := .expr | replace "verdict!=\"unknown\"}[10m]" $window }}
        {{- $expr = regexReplaceAll (printf "%s\\{" $metric) $expr "${1}§" }}
        {{- $expr = regexReplaceAll (printf "%s([^a-z_§]|$)" $metric) $expr (printf "${1}{%s}${2}" $own) }}
        {{- $rule := set . "expr" ($expr | replace "§" (printf "{%s," $own)) }}
        - {{ toYaml $rule | nindent 10 | trim }}
        {{- end }}
    {{- end }}
{{- end }}
{{- if $metrics.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd-sync-dashboard
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "etcd-sync.labels" (dict "root" . "app" "etcd-sync-monitor") | nindent 4 }}
    grafana_dashboard: "1"
data:
  etcd-sync.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
