{{- if .Values.crds.install }}
{{- include "etcd-sync.crds" (dict "root" . "files" "files/*.clusterpedia.io_*.yaml" "marker" "catalog.etcd-sync.io/crd" "upstream" "Clusterpedia") }}
{{- end }}
