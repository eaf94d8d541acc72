{{- if .Values.crds.install }}
{{- range $path, $_ := .Files.Glob "files/cluster.clusterpedia.io_*.yaml" }}
{{- $crd := $.Files.Get $path | fromYaml }}
{{- $name := $crd.metadata.name }}
{{- $existing := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $name }}
{{- $annotations := dig "metadata" "annotations" dict $existing }}
{{- if and $existing (not (hasKey $annotations "catalog.etcd-sync.io/crd")) }}
{{- $keep := $.Release.IsUpgrade | ternary " First annotate it with helm.sh/resource-policy=keep, or Helm may delete it." "" }}
{{- fail (printf "The CRD %s belongs to another Clusterpedia installation, and this chart does not replace it. Remove that installation, or set crds.install=false.%s" $name $keep) }}
{{- end }}
{{- /* Helm refuses objects of other owners. A CRD that was replicated or applied by hand is therefore used as it is. */}}
{{- $owner := list (get $annotations "meta.helm.sh/release-namespace") (get $annotations "meta.helm.sh/release-name") (dig "metadata" "labels" "app.kubernetes.io/managed-by" "" $existing) }}
{{- if or (not $existing) (deepEqual $owner (list $.Release.Namespace $.Release.Name "Helm")) }}
---
{{ toYaml $crd }}
{{- end }}
{{- end }}
{{- end }}
