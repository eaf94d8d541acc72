{{/* Labels of everything; NAME is its `app`. Usage: include "etcd-sync.labels" (dict "root" . "app" "etcd-sync") */}}
{{- define "etcd-sync.labels" -}}
app: {{ .app }}
app.kubernetes.io/name: etcd-sync
app.kubernetes.io/instance: {{ .root.Release.Name }}
app.kubernetes.io/component: {{ .app }}
app.kubernetes.io/managed-by: {{ .root.Release.Service }}
app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
helm.sh/chart: {{ printf "%s-%s" .root.Chart.Name .root.Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "etcd-sync.image" -}}
{{- include "etcd-sync.imageReference" (dict "root" . "image" .Values.global.images.etcdSync) -}}
{{- end }}

{{/*
The image for the catalog's and the fleet's charts, which may be given the synchronizer's values. etcd-sync-core lacks their programs,
so the image .name beside it is used instead, by its tag.
*/}}
{{- define "etcd-sync.imageOtherThanCore" -}}
{{- $image := .root.Values.global.images.etcdSync -}}
{{- if hasSuffix "etcd-sync-core" $image.repository -}}
{{- $repository := print (trimSuffix "etcd-sync-core" $image.repository) .name -}}
{{- $image = dict "repository" $repository "tag" $image.tag -}}
{{- end -}}
{{- include "etcd-sync.imageReference" (dict "root" .root "image" $image) -}}
{{- end }}

{{/*
The reference to .image, which has a repository, a tag and a digest.
`helm upgrade --reuse-values` keeps the defaults of the previous chart, including its tag. Such a tag is replaced, or the pods would
keep the old programs.
*/}}
{{- define "etcd-sync.imageReference" -}}
{{- $defaultTag := .root.Values.image.defaultTag | required "image.defaultTag is not set: the reused values are those of a chart that is too old. Upgrade with --reset-then-reuse-values instead of --reuse-values" -}}
{{- $tag := eq .image.tag $defaultTag | ternary .root.Chart.AppVersion .image.tag -}}
{{- with .root.Values.global.registry.address }}{{ trimSuffix "/" . }}/{{ end -}}
{{ .image.repository }}
{{- if .image.digest }}@{{ .image.digest }}{{ else }}:{{ $tag }}{{ end }}
{{- end }}

{{- define "etcd-sync.pullSecrets" -}}
{{- with concat (.Values.global.imagePullSecrets | default list) (dig "registry" "imagePullSecrets" list .Values.global) }}
imagePullSecrets:
{{- range . }}
  - name: {{ kindIs "string" . | ternary . (get (kindIs "map" . | ternary . dict) "name") }}
{{- end }}
{{- end }}
{{- end }}

{{/* A host for a URL: IPv6 in brackets. */}}
{{- define "etcd-sync.host" -}}
{{- if and (contains ":" .) (not (hasPrefix "[" .)) }}[{{ . }}]{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* The value `config`, with the lists of the plugin's form added to their flags. */}}
{{- define "etcd-sync.givenConfig" -}}
{{- $given := deepCopy (.Values.config | default dict) -}}
{{- range $value, $flag := dict "keep_namespaces" "exclude-namespace" "block_namespaces" "block-namespace" "run_namespaces" "run-namespace" "allowed_readers" "allow-reader" }}
{{- with compact (splitList "," (nospace (get $.Values $value | default ""))) }}
{{- $_ := set $given $flag (concat (without (splitList "," (include "etcd-sync.list" (get $given $flag | default list))) "") .) }}
{{- end }}
{{- end -}}
{{ toYaml $given }}
{{- end }}

{{/* Normalizes a list or a comma-separated string to a comma-separated string. */}}
{{- define "etcd-sync.list" -}}
{{- $entries := kindIs "slice" . | ternary . (splitList "," (include "etcd-sync.text" .)) -}}
{{- $clean := list -}}
{{- range $entries }}{{ with trim (include "etcd-sync.text" .) }}{{ $clean = append $clean . }}{{ end }}{{ end -}}
{{ join "," $clean }}
{{- end }}

{{/*
The two clusters as JSON: `own` is this one, and `peer` the other. Each has vip, etcdEndpoints and dnsAddress, if they are set.
They come from `sites` and `site`, or else from the values of the platform's form.
*/}}
{{- define "etcd-sync.sites" -}}
{{- $values := .Values -}}
{{- $own := dict "etcdEndpoints" $values.standby_cluster_etcd_endpoints -}}
{{- $peer := dict "vip" $values.active_cluster_vip "etcdEndpoints" $values.active_cluster_etcd_endpoints -}}
{{- if or $values.sites $values.site }}
{{- $names := keys ($values.sites | default dict) | sortAlpha }}
{{- if ne (len $names) 2 }}{{ fail (printf "sites: describe exactly two sites, not %d" (len $names)) }}{{ end }}
{{- if not (has $values.site $names) }}{{ fail (printf "site: set it to this cluster's name in sites, %s" (join " or " $names)) }}{{ end }}
{{- range list "active_cluster_vip" "active_cluster_etcd_endpoints" "standby_cluster_etcd_endpoints" }}
{{- if get $values . }}{{ fail (printf "%s: remove this value, because sites describes both clusters" .) }}{{ end }}
{{- end }}
{{- $own = get $values.sites $values.site }}
{{- $peer = get $values.sites (first (without $names $values.site)) }}
{{- if eq $own.vip $peer.vip }}{{ fail "sites: both sites have the same vip. Give each the address of its own cluster" }}{{ end }}
{{- end -}}
{{ toJson (dict "own" $own "peer" $peer) }}
{{- end }}

{{/* The address of the other cluster, or nothing. */}}
{{- define "etcd-sync.primaryVip" -}}
{{- (include "etcd-sync.sites" . | fromJson).peer.vip | default "" -}}
{{- end }}

{{- define "etcd-sync.primaryEndpoints" -}}
{{- $peer := (include "etcd-sync.sites" . | fromJson).peer -}}
{{- $given := include "etcd-sync.list" ($peer.etcdEndpoints | default "") -}}
{{- if $given }}{{ $given }}
{{- else if $peer.vip }}https://{{ include "etcd-sync.host" $peer.vip }}:2379
{{- else }}{{ fail "active_cluster_vip is not set: set it to the address of the primary cluster, or set active_cluster_etcd_endpoints to the URLs of its etcd" }}
{{- end }}
{{- end }}

{{- define "etcd-sync.standbyEndpoints" -}}
{{- include "etcd-sync.list" ((include "etcd-sync.sites" . | fromJson).own.etcdEndpoints | default "") -}}
{{- end }}

{{/* The domain's addresses while a site serves, as a JSON list. */}}
{{- define "etcd-sync.dnsAddress" -}}
{{- if and (not .dnsAddress) (not (regexMatch "^[0-9.]+$|:" .vip)) }}{{ fail (printf "sites: set dnsAddress beside the vip %s, because that is not an IP address" .vip) }}{{ end -}}
{{ toJson (.dnsAddress | default (list (trimAll "[]" .vip))) }}
{{- end }}

{{/* Whether the bootstrap Job writes the Secret of the standby's certificates: "true" or nothing. */}}
{{- define "etcd-sync.fromHost" -}}
{{- if eq .Values.standby.certificates "host" }}
{{- if not .Values.bootstrap.enabled }}{{ fail "bootstrap.enabled=false: the node's certificates are not copied without the bootstrap Job. Set standby.certificates=secret and create the Secret" }}{{ end -}}
true{{ end }}
{{- end }}

{{/* Whether the bootstrap Job also writes the encryption configuration. */}}
{{- define "etcd-sync.encryptionFromHost" -}}
{{- if and .Values.encryption.hostFile (not .Values.encryption.secret) (not (include "etcd-sync.fromHost" .)) }}{{ fail "encryption.hostFile is copied from a node only with standby.certificates=host. Create a Secret with the file, set encryption.secret to its name, and set encryption.hostFile=\"\". If nothing is encrypted, set neither" }}{{ end -}}
{{- if and (include "etcd-sync.fromHost" .) .Values.encryption.hostFile (not .Values.encryption.secret) }}true{{ end }}
{{- end }}

{{/* The Secret with the encryption configuration, or nothing. */}}
{{- define "etcd-sync.encryptionSecret" -}}
{{- if eq .Values.standby.secret "etcd-sync-encryption" }}{{ fail "standby.secret: etcd-sync-encryption is the name of the Secret with the encryption config. Choose another name" }}{{ end -}}
{{- if .Values.encryption.secret }}{{ .Values.encryption.secret }}
{{- else if include "etcd-sync.encryptionFromHost" . }}etcd-sync-encryption
{{- end }}
{{- end }}

{{/* The Secret with the token of the primary's API server; nothing where the address of that server is not known. */}}
{{- define "etcd-sync.tokenSecret" -}}
{{- if include "etcd-sync.primaryVip" . }}{{ .Values.active_cluster_token_secret_ref | default "etcd-sync-active-cluster-token" }}{{ end }}
{{- end }}

{{/* Whether the bootstrap Job creates missing Secrets for the primary's etcd: "true" or nothing. */}}
{{- define "etcd-sync.makesPrimary" -}}
{{- $values := .Values -}}
{{- if and $values.bootstrap.enabled (include "etcd-sync.primaryVip" .) $values.primary.caSecret $values.primary.clientSecret (not $values.certManager.enabled) }}true{{ end }}
{{- end }}

{{/* Whether a CronJob renews the bootstrap Job's Secrets: "true" or nothing. */}}
{{- define "etcd-sync.renews" -}}
{{- if and .Values.standby.renew (or (include "etcd-sync.fromHost" .) (include "etcd-sync.makesPrimary" .)) }}true{{ end }}
{{- end }}

{{/* The proxy's URL and Secret, or nothing. */}}
{{- define "etcd-sync.proxyUrl" -}}
{{- if .Values.primary.tunnel }}{{ (.Values.primary.proxy).url | required "primary.proxy.url is not set: primary.tunnel needs the address of the hub" }}{{ end }}
{{- end }}

{{- define "etcd-sync.proxySecret" -}}
{{- if .Values.primary.tunnel }}{{ (.Values.primary.proxy).secret | required "primary.proxy.secret is not set: primary.tunnel needs the Secret with the client certificate" }}{{ end }}
{{- end }}

{{/* The name of the Lease: "none" switches it off. */}}
{{- define "etcd-sync.lease" -}}
{{- get (.Values.config | default dict) "lease" | default "etcd-sync-mirror" -}}
{{- end }}

{{/* The configuration file of the synchronizer and the monitor. */}}
{{- define "etcd-sync.config" -}}
{{- $files := "/etc/etcd-sync" -}}
{{- $config := dict
      "link" .Values.link
      "detail" .Values.detail
      "rules-file" (printf "%s/rules" $files)
      "check-interval" (printf "%dm" (int .Values.monitor_check_interval))
      "primary-endpoints" (splitList "," (include "etcd-sync.primaryEndpoints" .)) -}}
{{- /* A site may have a name that the programs do not accept. They show its address then. */ -}}
{{- range $name, $_ := .Values.sites }}
{{- $flag := ternary "standby-name" "primary-name" (eq $name $.Values.site) }}
{{- $isValid := and (regexMatch "^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$" $name) (not (has $name (list "primary" "standby" "clusterpedia"))) }}
{{- if and $isValid (not (hasKey ($.Values.config | default dict) $flag)) }}{{ $_ := set $config $flag $name }}{{ end }}
{{- end }}
{{- if .Values.workload_clusters }}{{ $_ := set $config "workload-clusters" true }}{{ end -}}
{{- if .Values.standby.secret }}
{{- $_ := set $config "standby-cacert" (printf "%s/standby/ca.crt" $files) }}
{{- $_ := set $config "standby-cert" (printf "%s/standby/tls.crt" $files) }}
{{- $_ := set $config "standby-key" (printf "%s/standby/tls.key" $files) }}
{{- else if include "etcd-sync.fromHost" . }}{{ fail "standby.secret is not set: set it to the name of the Secret for the node's certificates" }}
{{- end -}}
{{- with include "etcd-sync.standbyEndpoints" . }}{{ $_ := set $config "standby-endpoints" (splitList "," .) }}{{ end -}}
{{- with include "etcd-sync.primaryVip" . }}{{ $_ := set $config "active-cluster-vip" (include "etcd-sync.host" .) }}{{ end -}}
{{- if and (or .Values.active_cluster_token_secret_ref .Values.active_cluster_token) (not (include "etcd-sync.primaryVip" .)) }}{{ fail "active_cluster_vip is not set: active_cluster_token_secret_ref is for the API server at that address" }}{{ end -}}
{{- with include "etcd-sync.tokenSecret" . }}{{ $_ := set $config "active-cluster-token-file" (printf "%s/active-cluster/token" $files) }}{{ end -}}
{{- with .Values.primary.caSecret }}{{ $_ := set $config "primary-cacert" (printf "%s/primary/ca.crt" $files) }}{{ end -}}
{{- with .Values.primary.clientSecret }}
{{- $_ := set $config "primary-cert" (printf "%s/primary-client/tls.crt" $files) }}
{{- $_ := set $config "primary-key" (printf "%s/primary-client/tls.key" $files) }}
{{- end -}}
{{- with .Values.primary.serverName }}{{ $_ := set $config "primary-server-name" . }}{{ end -}}
{{- with include "etcd-sync.proxyUrl" . }}
{{- $_ := set $config "primary-proxy" . }}
{{- $_ := set $config "primary-proxy-cacert" (printf "%s/primary-proxy/ca.crt" $files) }}
{{- $_ := set $config "primary-proxy-cert" (printf "%s/primary-proxy/tls.crt" $files) }}
{{- $_ := set $config "primary-proxy-key" (printf "%s/primary-proxy/tls.key" $files) }}
{{- end -}}
{{- if .Values.primary.user }}
{{- if not .Values.primary.passwordSecret }}{{ fail "primary.passwordSecret is not set: primary.user needs the Secret with its password" }}{{ end }}
{{- $_ := set $config "primary-user" .Values.primary.user }}
{{- $_ := set $config "primary-password-file" (printf "%s/primary-user/password" $files) }}
{{- end -}}
{{- if .Values.standby.user }}
{{- if not .Values.standby.passwordSecret }}{{ fail "standby.passwordSecret is not set: standby.user needs the Secret with its password" }}{{ end }}
{{- $_ := set $config "standby-user" .Values.standby.user }}
{{- $_ := set $config "standby-password-file" (printf "%s/standby-user/password" $files) }}
{{- end -}}
{{- with .Values.standby.serverName }}{{ $_ := set $config "standby-server-name" . }}{{ end -}}
{{- if include "etcd-sync.encryptionSecret" . }}{{ $_ := set $config "encryption-config" (printf "%s/encryption/encryption-provider.conf" $files) }}{{ end -}}
{{- with .Values.monitor.tokenSecret }}{{ $_ := set $config "token-file" (printf "%s/monitor/token" $files) }}{{ end -}}
{{- $given := include "etcd-sync.givenConfig" . | fromYaml -}}
{{- /* The release's own objects must never be copied, whichever namespace it is in. */ -}}
{{- $excluded := without (splitList "," (include "etcd-sync.list" (get $given "exclude-namespace" | default list))) "" .Release.Namespace -}}
{{- /* `default` is excluded anyway, and to name it would accept the loss of the applications there. */ -}}
{{- if or (ne .Release.Namespace "default") (has "none" $excluded) (has "default" (splitList "," (include "etcd-sync.list" (get $given "exclude-namespace" | default list)))) }}{{ $excluded = append $excluded .Release.Namespace }}{{ end -}}
{{- with $excluded }}{{ $_ := set $config "exclude-namespace" . }}{{ end -}}
{{- if has .Release.Namespace (splitList "," (include "etcd-sync.list" (get $given "include-namespace" | default list))) }}{{ fail (printf "config.include-namespace: etcd-sync itself is installed in %s, so that namespace must not be copied. Use config.rule to include single objects" .Release.Namespace) }}{{ end -}}
{{- range $key, $value := $given }}
{{- if ne $key "exclude-namespace" }}
{{- if not (regexMatch "^[a-z0-9]+(-[a-z0-9]+)*$" $key) }}{{ fail (printf "config.%s: expected the name of a flag without the leading dashes" $key) }}{{ end }}
{{- if and (eq $key "follow-roles") (ne (toString $value) "false") }}{{ fail "config.follow-roles: the pods belong to the standby's cluster and cannot follow the roles. Install the chart on both clusters instead (docs/runbook.md)" }}{{ end }}
{{- if has $key (list "config" "listen" "holder") }}{{ fail (printf "config.%s: the chart sets this flag of the pods, and it cannot be changed" $key) }}{{ end }}
{{- if or (hasKey $config $key) (eq $key "standby-endpoints") }}{{ fail (printf "config.%s: the chart sets this flag from another value" $key) }}{{ end }}
{{- $_ := set $config $key $value }}
{{- end }}
{{- end -}}
{{ toYaml $config }}
{{- end }}

{{/* The console's configuration file, which adds console.flags. */}}
{{- define "etcd-sync.consoleConfig" -}}
{{- $config := include "etcd-sync.config" . | fromYaml -}}
{{- range $flag, $value := .Values.console.flags }}
{{- if not (regexMatch "^[a-z0-9]+(-[a-z0-9]+)*$" $flag) }}{{ fail (printf "console.flags.%s: expected the name of a flag without the leading dashes" $flag) }}{{ end }}
{{- if or (has $flag (list "yes" "discard" "abandon" "already-switched" "switch-back" "switched-back" "despite-live-primary")) (hasPrefix "accept" $flag) }}{{ fail (printf "console.flags.%s: this flag approves a plan, so pass it on the command line" $flag) }}{{ end }}
{{- if and (eq $flag "follow-roles") (ne (toString $value) "false") }}{{ fail "console.flags.follow-roles: the pods belong to the standby's cluster and cannot follow the roles. Install the chart on both clusters instead (docs/runbook.md)" }}{{ end }}
{{- if has $flag (list "dns-command" "stop-writers-command" "before-elasticsearch-command") }}{{ fail (printf "console.flags.%s: this flag cannot be used, because the image has no shell" $flag) }}{{ end }}
{{- if or (hasKey $config $flag) (has $flag (list "config" "listen" "holder" "standby-endpoints" "exclude-namespace")) }}{{ fail (printf "console.flags.%s: the chart sets this flag from another value" $flag) }}{{ end }}
{{- $_ := set $config $flag $value }}
{{- end }}
{{- if and .Values.sites $config.domain }}
{{- $sites := include "etcd-sync.sites" . | fromJson }}
{{- range $flag, $site := dict "dns-address" $sites.own "dns-from" $sites.peer }}
{{- if hasKey $config $flag }}{{ fail (printf "%s differs between the clusters: remove it, and set dnsAddress in sites" $flag) }}{{ end }}
{{- $_ := set $config $flag (include "etcd-sync.dnsAddress" $site | fromJsonArray) }}
{{- end }}
{{- end }}
{{- if not (hasKey $config "restart-namespace") }}{{ $_ := set $config "restart-namespace" .Release.Namespace }}{{ end -}}
{{ toYaml $config }}
{{- end }}

{{/* The files of console.secret. */}}
{{- define "etcd-sync.consoleVolume" -}}
{{- with .Values.console.secret }}
- name: console
  secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440
{{- end }}
{{- end }}

{{- define "etcd-sync.consoleMount" -}}
{{- if .Values.console.secret }}
- {name: console, mountPath: /etc/etcd-sync-console, readOnly: true}
{{- end }}
{{- end }}

{{/* One key of a Secret as a file. Usage: include "etcd-sync.source" (dict "secret" NAME "key" KEY "path" PATH "optional" BOOL) */}}
{{- define "etcd-sync.source" -}}
- secret:
    name: {{ quote .secret }}
    items: [{key: {{ .key }}, path: {{ .path }}}]
    {{- if .optional }}
    optional: true
    {{- end }}
{{- end }}

{{/* The Secret of a credential: KEY is the credential, SIDE its cluster. The monitor may have its own.
Usage: include "etcd-sync.credential" (dict "root" . "who" "monitor" "side" "primary" "key" "clientSecret") */}}
{{- define "etcd-sync.credential" -}}
{{- $shared := get (get .root.Values .side) .key -}}
{{- if eq .who "monitor" }}{{ get (get .root.Values.monitor .side) .key | default $shared }}{{ else }}{{ $shared }}{{ end }}
{{- end }}

{{/*
The one volume with all files below /etc/etcd-sync. Usage: include "etcd-sync.files" (dict "root" . "configMap" NAME "who" WHO)
WHO: sync, monitor, console, drill, bootstrap, or uninstall. For the last two a Secret may be missing: the program's message is clearer than a
pod that never starts. "isHook" adds the files that the bootstrap hook checks, and "tokenSecret" names another Secret for the token.
*/}}
{{- define "etcd-sync.files" -}}
{{- $root := .root -}}
{{- $who := .who -}}
{{- $values := .root.Values -}}
{{- $bootstrap := eq .who "bootstrap" -}}
{{- $job := or $bootstrap (eq .who "uninstall") -}}
{{- $fromHost := include "etcd-sync.fromHost" .root -}}
{{- $fromHostToo := include "etcd-sync.encryptionFromHost" .root -}}
- name: files
  projected:
    defaultMode: 288 # 0440
    sources:
      - configMap:
          name: {{ .configMap }}
          items: [{key: config.yaml, path: config.yaml}{{ if .isHook }}, {key: console.yaml, path: console.yaml}{{ end }}]
      {{- if eq $who "uninstall" }}
      # Helm takes this hook from the newest revision, which may be a refused upgrade. The deployed config.yaml replaces its own.
      - configMap: {name: etcd-sync-config, optional: true}
      {{- end }}
      {{- /* Users create and edit this ConfigMap, so upgrades keep their rules. */}}
      - configMap:
          name: etcd-sync-rules
          items: [{key: rules, path: rules}, {key: profiles, path: profiles}]
          optional: true
      {{- with $values.primary.caSecret }}
      {{- include "etcd-sync.source" (dict "secret" . "key" "ca.crt" "path" "primary/ca.crt" "optional" $job) | nindent 6 }}
      {{- end }}
      {{- with include "etcd-sync.credential" (dict "root" $root "who" $who "side" "primary" "key" "clientSecret") }}
      {{- include "etcd-sync.source" (dict "secret" . "key" "tls.crt" "path" "primary-client/tls.crt" "optional" $job) | nindent 6 }}
      {{- include "etcd-sync.source" (dict "secret" . "key" "tls.key" "path" "primary-client/tls.key" "optional" $job) | nindent 6 }}
      {{- end }}
      {{- with $proxy := include "etcd-sync.proxySecret" $root }}
      {{- /* The Secret belongs to the hub's release. Pods must start without it, so that no failover depends on the hub. */}}
      {{- range $key := list "ca.crt" "tls.crt" "tls.key" }}
      {{- include "etcd-sync.source" (dict "secret" $proxy "key" $key "path" (printf "primary-proxy/%s" $key) "optional" true) | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- range $side := list "primary" "standby" }}
      {{- with include "etcd-sync.credential" (dict "root" $root "who" $who "side" $side "key" "passwordSecret") }}
      {{- include "etcd-sync.source" (dict "secret" . "key" "password" "path" (printf "%s-user/password" $side) "optional" $job) | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- $standby := include "etcd-sync.credential" (dict "root" $root "who" $who "side" "standby" "key" "secret") }}
      {{- if and $standby (not (and $bootstrap $fromHost)) }}
      {{- range $key := list "ca.crt" "tls.crt" "tls.key" }}
      {{- include "etcd-sync.source" (dict "secret" $standby "key" $key "path" (printf "standby/%s" $key) "optional" $job) | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- if not (and $bootstrap $fromHostToo) }}
      {{- with include "etcd-sync.encryptionSecret" .root }}
      {{- /* The Secret does not exist before the first hook. */}}
      {{- include "etcd-sync.source" (dict "secret" . "key" "encryption-provider.conf" "path" "encryption/encryption-provider.conf" "optional" (or $job (ne $fromHostToo ""))) | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- $stagedToken := .tokenSecret }}
      {{- with include "etcd-sync.tokenSecret" .root }}
      {{- if ne $who "monitor" }}
      {{- /* Optional, so that pods start without it. Only the bootstrap Job needs it, and reports if it is missing. */}}
      {{- include "etcd-sync.source" (dict "secret" ($stagedToken | default .) "key" "token" "path" "active-cluster/token" "optional" true) | nindent 6 }}
      {{- include "etcd-sync.source" (dict "secret" . "key" "ca.crt" "path" "active-cluster/ca.crt" "optional" true) | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with and (eq $who "monitor") $values.monitor.tlsSecret }}
      {{- include "etcd-sync.source" (dict "secret" . "key" "tls.crt" "path" "monitor-tls/tls.crt") | nindent 6 }}
      {{- include "etcd-sync.source" (dict "secret" . "key" "tls.key" "path" "monitor-tls/tls.key") | nindent 6 }}
      {{- end }}
      {{- if or (has $who (list "sync" "monitor")) .isHook }}
      {{- with $values.monitor.tokenSecret }}
      {{- include "etcd-sync.source" (dict "secret" . "key" "token" "path" "monitor/token" "optional" $job) | nindent 6 }}
      {{- end }}
      {{- end }}
{{- with $values.encryption.kmsFolder }}
- name: kms
  hostPath: {path: {{ quote . }}, type: Directory}
{{- end }}
{{- end }}

{{/* The mounts for the volumes above. */}}
{{- define "etcd-sync.mounts" -}}
- {name: files, mountPath: /etc/etcd-sync, readOnly: true}
{{- with .Values.encryption.kmsFolder }}
- {name: kms, mountPath: {{ quote . }}, readOnly: true}
{{- end }}
{{- end }}

{{/* The pod's name and namespace, and the etcd member of its node if no others are configured. */}}
{{- define "etcd-sync.environment" -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
{{- if .Values.console.enabled }}
{{- /* For messages that name a command. */}}
- name: CONSOLE
  value: kubectl -n {{ .Release.Namespace }} exec -it deploy/etcd-sync-console --
{{- end }}
{{- if not (include "etcd-sync.standbyEndpoints" .) }}
{{- /* The program adds port 2379, and brackets for IPv6. */}}
- name: ETCD_SYNC_STANDBY_ENDPOINTS
  valueFrom: {fieldRef: {fieldPath: status.hostIP}}
{{- end }}
{{- end }}

{{/* Where pods run. Usage: include "etcd-sync.placement" (dict "root" . "app" "etcd-sync" "controlPlane" "true") */}}
{{- define "etcd-sync.placement" -}}
{{- with .root.Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .root.Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- if .controlPlane }}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms:
        - matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
{{- end }}
{{- /* Spread the replicas if more than one node is eligible. */}}
topologySpreadConstraints:
  - topologyKey: kubernetes.io/hostname
    maxSkew: 1
    {{- if semverCompare ">=1.27.0-0" .root.Capabilities.KubeVersion.Version }}
    whenUnsatisfiable: DoNotSchedule
    nodeTaintsPolicy: Honor
    matchLabelKeys: [pod-template-hash]
    {{- else }}
    {{- /* These versions count a dead node as one with room, so a strict rule would keep an upgrade's new pod Pending. */}}
    whenUnsatisfiable: ScheduleAnyway
    {{- end }}
    labelSelector:
      matchLabels: {app: {{ .app }}}
{{- /* Variables named after every Service of the namespace would be taken for settings. */}}
enableServiceLinks: false
{{- end }}

{{/* Whether pods need a control-plane node: for the etcd members, which often cannot be reached from other nodes, or for a
socket on it. "true" or nothing. */}}
{{- define "etcd-sync.needsNode" -}}
{{- if or (include "etcd-sync.fromHost" .) (not (include "etcd-sync.standbyEndpoints" .)) .Values.encryption.kmsFolder }}true{{ end }}
{{- end }}

{{- define "etcd-sync.podSecurity" -}}
runAsNonRoot: true
{{- with .Values.runAs }}
runAsUser: {{ . }}
runAsGroup: {{ . }}
fsGroup: {{ . }}
{{- end }}
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "etcd-sync.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{/* Whether a kind of the Prometheus operator is rendered. Usage: include "etcd-sync.wanted" (dict "root" . "value" "auto" "kind" "ServiceMonitor") */}}
{{- define "etcd-sync.wanted" -}}
{{- $known := .root.Capabilities.APIVersions.Has (printf "monitoring.coreos.com/v1/%s" .kind) -}}
{{- if or (eq (toString .value) "true") (and (eq (toString .value) "auto") $known) }}true{{ end }}
{{- end }}

{{/* The labels of the rules and the ServiceMonitors, as JSON: metrics.labels, or else those by which a Prometheus selects them. */}}
{{- define "etcd-sync.metricsLabels" -}}
{{- $labels := deepCopy (.Values.metrics.labels | default dict) -}}
{{- if and (not $labels) (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/Prometheus") -}}
{{- range (lookup "monitoring.coreos.com/v1" "Prometheus" "" "").items -}}
{{- $_ := merge $labels (dig "spec" "ruleSelector" "matchLabels" dict .) (dig "spec" "serviceMonitorSelector" "matchLabels" dict .) -}}
{{- end -}}
{{- end -}}
{{ toJson $labels }}
{{- end }}
