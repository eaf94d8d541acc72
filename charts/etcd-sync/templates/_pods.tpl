{{/*
The values that every pod takes. All three charts use these templates.
Usage: include NAME (dict "root" . "app" APP "values" VALUES-OF-THE-COMPONENT)
*/}}

{{/* A string, a number or a boolean as text. A number from a file is a float, which would be printed as 1e+06. */}}
{{- define "etcd-sync.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end -}}
{{- end }}

{{/* A list of maps, merged into one map of strings, as JSON. Later maps take precedence. */}}
{{- define "etcd-sync.stringMap" -}}
{{- $merged := dict -}}
{{- range . }}{{ range $key, $value := . }}{{ $_ := set $merged $key (include "etcd-sync.text" $value) }}{{ end }}{{ end -}}
{{ toJson $merged }}
{{- end }}

{{/* podLabels and podAnnotations of all pods and of the component, as JSON. */}}
{{- define "etcd-sync.podSettings" -}}
{{- $settings := dict -}}
{{- range $key := list "podLabels" "podAnnotations" -}}
{{- $maps := list (get $.root.Values $key | default dict) (get $.values $key | default dict) -}}
{{- $_ := set $settings $key (include "etcd-sync.stringMap" $maps | fromJson) -}}
{{- end -}}
{{ toJson $settings }}
{{- end }}

{{/* The labels and annotations of a pod. "annotations" has the chart's own, if any. */}}
{{- define "etcd-sync.podMetadata" -}}
{{- $settings := include "etcd-sync.podSettings" . | fromJson -}}
{{- $labels := include "etcd-sync.labels" . -}}
{{- range $key, $_ := fromYaml $labels -}}
{{- if hasKey $settings.podLabels $key }}{{ fail (printf "podLabels: remove %s, because the chart sets this label" $key) }}{{ end -}}
{{- end -}}
labels:
  {{- $labels | nindent 2 }}
  {{- with $settings.podLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with merge (.annotations | default dict) $settings.podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
