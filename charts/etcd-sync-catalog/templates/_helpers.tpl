{{/* The templates named etcd-sync.* are those of the synchronizer's chart: _synchronizer.tpl is a link to them. */}}

{{- define "catalog.labels" -}}
{{- include "etcd-sync.labels" (dict "root" . "app" "etcd-sync-catalog") -}}
{{- end }}

{{/* The metadata of an object in the release's namespace. */}}
{{- define "catalog.metadata" -}}
name: etcd-sync-catalog
namespace: {{ .Release.Namespace }}
labels:
  {{- include "catalog.labels" . | nindent 2 }}
{{- end }}

{{/* "true" or nothing. */}}
{{- define "catalog.postgres" -}}
{{- if eq .Values.storage.type "postgres" }}true
{{- else if .Values.storage.postgres.existingSecret }}{{ fail "storage.postgres.existingSecret is used only with storage.type=postgres. Set that type, or remove the Secret's name" }}
{{- end }}
{{- end }}

{{/* "true" or nothing. */}}
{{- define "catalog.apiService" -}}
{{- $enabled := toString .Values.apiService.enabled -}}
{{- if or (eq $enabled "true") (and (eq $enabled "auto") (include "catalog.postgres" .)) }}true{{ end }}
{{- end }}

{{- define "catalog.tlsSecret" -}}
{{- .Values.catalog.tlsSecret | default "etcd-sync-catalog-tls" -}}
{{- end }}

{{/* The Secret with the encryption configuration, or nothing. */}}
{{- define "catalog.encryptionSecret" -}}
{{- .Values.encryption.secret | default (empty .Values.encryption.hostFile | ternary "" "etcd-sync-encryption") -}}
{{- end }}

{{/* The files from Secrets, as a YAML list: the flag that names each file, its Secret and its key. */}}
{{- define "catalog.secretFiles" -}}
{{- $values := .Values -}}
{{- with $values.primary.caSecret }}
- {flag: primary-cacert, secret: {{ quote . }}, key: ca.crt}
{{- end }}
{{- with $values.catalog.primary.clientSecret | default $values.primary.clientSecret }}
- {flag: primary-cert, secret: {{ quote . }}, key: tls.crt}
- {flag: primary-key, secret: {{ quote . }}, key: tls.key}
{{- end }}
{{- with include "etcd-sync.proxySecret" . }}
- {flag: primary-proxy-cacert, secret: {{ quote . }}, key: ca.crt, optional: true}
- {flag: primary-proxy-cert, secret: {{ quote . }}, key: tls.crt, optional: true}
- {flag: primary-proxy-key, secret: {{ quote . }}, key: tls.key, optional: true}
{{- end }}
{{- with $values.catalog.standby.secret | default $values.standby.secret }}
- {flag: standby-cacert, secret: {{ quote . }}, key: ca.crt}
- {flag: standby-cert, secret: {{ quote . }}, key: tls.crt}
- {flag: standby-key, secret: {{ quote . }}, key: tls.key}
{{- end }}
{{- range $side := list "primary" "standby" }}
{{- $own := get $values.catalog $side }}
{{- $isOwn := not (empty (or $own.user $own.passwordSecret)) }}
{{- $login := $isOwn | ternary $own (get $values $side) }}
{{- if or $login.user $isOwn }}
{{- if not (and $login.user $login.passwordSecret) }}
{{- $path := printf "%s%s" ($isOwn | ternary "catalog." "") $side }}
{{- fail (printf "%s.user and %s.passwordSecret must be set together" $path $path) }}
{{- end }}
- {flag: {{ $side }}-password-file, secret: {{ quote $login.passwordSecret }}, key: password}
{{- end }}
{{- end }}
{{- with include "catalog.encryptionSecret" . }}
- {flag: encryption-config, secret: {{ quote . }}, key: encryption-provider.conf}
{{- end }}
{{- with $values.catalog.peerCASecret }}
- {flag: peer-apiserver-ca-file, secret: {{ quote . }}, key: ca.crt}
{{- end }}
- {flag: tls-cert-file, secret: {{ include "catalog.tlsSecret" . | quote }}, key: tls.crt}
- {flag: tls-private-key-file, secret: {{ include "catalog.tlsSecret" . | quote }}, key: tls.key}
{{- end }}

{{/* The flags that must be the same as the synchronizer's. */}}
{{- define "catalog.scopeFlags" -}}
prefix plain-prefix all-keys rule rules-file profiles-file exclude-namespace include-namespace workload-clusters live-volumes defer allow-reader block-namespace run-namespace run-controller hold-controller
{{- end }}

{{/* The flags that the chart derives from its values. */}}
{{- define "catalog.derivedConfig" -}}
{{- $values := .Values -}}
{{- $config := dict
      "primary-name" (required "primaryName is not set: choose a name for the other cluster, such as site-a" $values.primaryName)
      "standby-name" (required "standbyName is not set: choose a name for this cluster, such as site-b" $values.standbyName)
      "link" $values.link
      "rules-file" "/etc/etcd-sync/rules"
      "secure-port" 8443
      "primary-endpoints" (splitList "," (include "etcd-sync.primaryEndpoints" .)) -}}
{{- if eq $values.primaryName $values.standbyName }}{{ fail "primaryName and standbyName must differ" }}{{ end -}}
{{- with include "etcd-sync.standbyEndpoints" . }}{{ $_ := set $config "standby-endpoints" (splitList "," .) }}{{ end -}}
{{- if $values.workload_clusters }}{{ $_ := set $config "workload-clusters" true }}{{ end -}}
{{- with include "etcd-sync.proxyUrl" . }}{{ $_ := set $config "primary-proxy" . }}{{ end -}}
{{- range include "catalog.secretFiles" . | fromYamlArray }}{{ $_ := set $config .flag (printf "/etc/etcd-sync/%s" .flag) }}{{ end -}}
{{- range $side := list "primary" "standby" }}
{{- with (get $values.catalog $side).user | default (get $values $side).user }}{{ $_ := set $config (printf "%s-user" $side) . }}{{ end }}
{{- with (get $values $side).serverName }}{{ $_ := set $config (printf "%s-server-name" $side) . }}{{ end }}
{{- end -}}
{{- if include "catalog.postgres" . }}{{ $_ := set $config "storage-config" "/etc/etcd-sync-storage/storage-config.yaml" }}
{{- else }}{{ $_ := set $config "database" "sqlite:/var/lib/etcd-sync/catalog.db" }}
{{- end -}}
{{- /* The synchronizer's chart excludes its own namespace, and the scopes must be equal. */ -}}
{{- $excluded := get (include "etcd-sync.givenConfig" . | fromYaml) "exclude-namespace" | default list | include "etcd-sync.list" | splitList "," -}}
{{- $_ := set $config "exclude-namespace" (append (without $excluded "" .Release.Namespace) .Release.Namespace) -}}
{{ toYaml $config }}
{{- end }}

{{/* The configuration file: the synchronizer's flags, the derived ones, and catalog.config. */}}
{{- define "catalog.config" -}}
{{- $derived := include "catalog.derivedConfig" . | fromYaml -}}
{{- $config := include "etcd-sync.givenConfig" . | fromYaml -}}
{{- range $flag, $value := $derived }}{{ $_ := set $config $flag $value }}{{ end -}}
{{- $scope := include "catalog.scopeFlags" . | splitList " " -}}
{{- $fixed := list "config" "database" "storage-config" "standby-endpoints" "system-namespace" "leader-elect" "leader-elect-resource-name" "leader-elect-resource-namespace" -}}
{{- range $flag, $value := .Values.catalog.config }}
{{- if not (regexMatch "^[a-z0-9]+(-[a-z0-9]+)*$" $flag) }}{{ fail (printf "catalog.config.%s: expected the name of a flag without the leading dashes" $flag) }}{{ end }}
{{- if has $flag $scope }}{{ fail (printf "catalog.config.%s: the scope must be the synchronizer's. Set config.%s in both releases" $flag $flag) }}{{ end }}
{{- if or (hasKey $derived $flag) (has $flag $fixed) }}{{ fail (printf "catalog.config.%s: the chart sets this flag itself" $flag) }}{{ end }}
{{- $_ := set $config $flag $value }}
{{- end -}}
{{- if .Values.catalog.clusterSecrets }}
{{- $gates := get $config "feature-gates" | default list | include "etcd-sync.list" | splitList "," | compact }}
{{- $_ := set $config "feature-gates" (prepend $gates "ClusterAuthenticationFromSecret=true" | join ",") }}
{{- end -}}
{{ toYaml $config }}
{{- end }}
