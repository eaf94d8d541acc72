{{- if and .Values.hub.enabled .Values.crds.install }}
{{- include "etcd-sync.crds" (dict "root" . "files" "files/crds/*.yaml" "marker" "fleet.etcd-sync.io/crd" "upstream" "Clusternet") }}
{{- end }}
