{{/*
The CRDs that this release may manage. Rendering fails if one exists without the annotation MARKER.
Usage: include "etcd-sync.crds" (dict "root" . "files" GLOB "marker" MARKER "upstream" PRODUCT)
*/}}
{{- define "etcd-sync.crds" -}}
{{- $release := .root.Release }}
{{- range $path, $_ := .root.Files.Glob .files }}
{{- $crd := $.root.Files.Get $path | fromYaml }}
{{- $name := $crd.metadata.name }}
{{- $existing := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $name }}
{{- $annotations := dig "metadata" "annotations" dict $existing }}
{{- if and $existing (not (hasKey $annotations $.marker)) }}
{{- $keep := $release.IsUpgrade | ternary " First annotate it with helm.sh/resource-policy=keep, or Helm may delete it." "" }}
{{- fail (printf "The CRD %s belongs to another %s installation, and this chart does not replace it. Remove that installation, or set crds.install=false.%s" $name $.upstream $keep) }}
{{- end }}
{{- /* Helm refuses objects of other owners. A CRD that was replicated or applied by hand is therefore used as it is. */}}
{{- $owner := list (get $annotations "meta.helm.sh/release-namespace") (get $annotations "meta.helm.sh/release-name") (dig "metadata" "labels" "app.kubernetes.io/managed-by" "" $existing) }}
{{- if or (not $existing) (deepEqual $owner (list $release.Namespace $release.Name "Helm")) }}
---
{{ toYaml $crd }}
{{- end }}
{{- end }}
{{- end }}
