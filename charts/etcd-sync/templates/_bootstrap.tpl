{{/* The annotations of an object of a hook. Usage: include "etcd-sync.hook" (list WHEN WEIGHT) */}}
{{- define "etcd-sync.hook" -}}
helm.sh/hook: {{ first . }}
helm.sh/hook-weight: {{ last . | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/* The settings of the pod that signs on the primary, as JSON. */}}
{{- define "etcd-sync.primaryPod" -}}
{{- $resources := dict -}}
{{- range $key, $quantities := pick (.Values.bootstrap.resources | default dict) "requests" "limits" -}}
{{- $_ := set $resources $key (include "etcd-sync.stringMap" (list $quantities) | fromJson) -}}
{{- end -}}
{{- $settings := include "etcd-sync.podSettings" (dict "root" . "values" .Values.bootstrap) | fromJson -}}
{{- with .Values.standby.hostPki }}{{ $_ := set $settings "hostPki" . }}{{ end -}}
{{ toJson (set $settings "resources" $resources) }}
{{- end }}

{{/* The directory with etcd's certificates on this cluster's nodes, and the names of its files, as JSON. */}}
{{- define "etcd-sync.hostPki" -}}
{{- $distributions := .Files.Get "files/distributions.yaml" | fromYaml -}}
{{- $pki := $distributions.kubeadm.pki -}}
{{- range $distributions -}}
{{- if and .markers (contains .markers.version $.Capabilities.KubeVersion.Version) }}{{ $pki = .pki }}{{ end -}}
{{- end -}}
{{- range $key, $value := merge (dict "directory" .Values.standby.hostPki) .Values.standby.hostFiles -}}
{{- if $value }}{{ $_ := set $pki $key $value }}{{ end -}}
{{- end -}}
{{ toJson $pki }}
{{- end }}

{{/* The commands whose settings the hook validates, one on each line. The monitor has no command. */}}
{{- define "etcd-sync.podCommands" -}}
{{- $config := list "--config=/etc/etcd-sync/config.yaml" -}}
{{- $console := list "--config=/etc/etcd-sync/console.yaml" -}}
{{ toJson (dict "command" "run" "args" $config) }}
{{ toJson (dict "args" $config) }}
{{- /* An operator may complete these settings on the command line. */}}
{{- if not .Values.bootstrap.skipPreflight }}
{{- range list "failover" "switchover" "rejoin" "undo" "preflight" "status" "accept" "prune" "repair" }}
{{ toJson (dict "command" . "args" $console) }}
{{- end }}
{{- end }}
{{- if .Values.drill.enabled }}
{{ toJson (dict "command" "drill" "args" (concat $console (include "etcd-sync.drillFlags" . | fromYamlArray))) }}
{{- end }}
{{- end }}

{{/*
Whether active_cluster_token goes into a temporary Secret, from which the Job copies it after its checks: "true" or nothing.
Both values are set while the platform's users move the token into a Secret. That Secret is never replaced.
*/}}
{{- define "etcd-sync.stagesToken" -}}
{{- if and .Values.active_cluster_token (not .Values.active_cluster_token_secret_ref) }}true{{ end }}
{{- end }}

{{/* The rules of both hooks, to find the credentials that etcd-sync created, and to set their owners or delete them. */}}
{{- define "etcd-sync.ownerRules" -}}
- {apiGroups: [""], resources: [secrets], verbs: [list, patch, delete]}
- {apiGroups: [cert-manager.io], resources: [issuers, certificates], verbs: [list, patch, delete]}
{{- end }}

{{/* The list of Secrets that the pod creates. */}}
{{- define "etcd-sync.made" -}}
{{- $names := list -}}
{{- if include "etcd-sync.fromHost" . }}{{ $names = append $names .Values.standby.secret }}{{ end -}}
{{- if include "etcd-sync.encryptionFromHost" . }}{{ $names = append $names (include "etcd-sync.encryptionSecret" .) }}{{ end -}}
{{- if include "etcd-sync.makesPrimary" . }}{{ $names = concat $names (list .Values.primary.caSecret .Values.primary.clientSecret (include "etcd-sync.tokenSecret" .)) }}{{ end -}}
{{ toJson $names }}
{{- end }}

{{/* The pod that runs `etcd-sync bootstrap`.
Usage: include "etcd-sync.bootstrapPod" (dict "root" . "app" NAME "configMap" NAME "only" FLAG-or-nothing) */}}
{{- define "etcd-sync.bootstrapPod" -}}
{{- $values := .root.Values -}}
{{- $fromHost := include "etcd-sync.fromHost" .root -}}
{{- $pki := include "etcd-sync.hostPki" .root | fromJson -}}
{{- $encryption := include "etcd-sync.encryptionFromHost" .root -}}
{{- $primary := include "etcd-sync.makesPrimary" .root -}}
{{- $isHook := ne .only "--renew" -}}
{{- $stagesToken := and $isHook (include "etcd-sync.stagesToken" .root) -}}
metadata:
  {{- include "etcd-sync.podMetadata" (dict "root" .root "app" .app "values" $values.bootstrap) | nindent 2 }}
spec:
  serviceAccountName: {{ .app }}
  restartPolicy: Never
  {{- include "etcd-sync.pullSecrets" .root | nindent 2 }}
  securityContext:
    {{- if $fromHost }}
    # The node's keys belong to root, mode 0600. The only exception to the restricted profile, and without capabilities.
    runAsUser: 0
    runAsGroup: 0
    seccompProfile: {type: RuntimeDefault}
    {{- else }}
    {{- include "etcd-sync.podSecurity" .root | nindent 4 }}
    {{- end }}
  containers:
    - name: bootstrap
      image: {{ include "etcd-sync.image" .root | quote }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      command: [/usr/local/bin/etcd-sync]
      args:
        - bootstrap
        - --config=/etc/etcd-sync/config.yaml
        {{- if $fromHost }}
        - --standby-cacert=/host/pki/{{ $pki.ca }}
        - --standby-cert=/host/pki/{{ $pki.cert }}
        - --standby-key=/host/pki/{{ $pki.key }}
        - --standby-secret={{ $values.standby.secret }}
        {{- end }}
        {{- if $encryption }}
        - --encryption-config=/host/encryption/{{ base $values.encryption.hostFile }}
        - --encryption-secret={{ include "etcd-sync.encryptionSecret" .root }}
        {{- end }}
        {{- if $primary }}
        - --primary-ca-secret={{ $values.primary.caSecret }}
        - --primary-client-secret={{ $values.primary.clientSecret }}
        - --primary-image={{ $values.bootstrap.primaryImage | default (include "etcd-sync.image" .root) }}
        - {{ printf "--primary-pod=%s" (include "etcd-sync.primaryPod" .root) | quote }}
        {{- with include "etcd-sync.list" ($values.active_cluster_fingerprint | default "") }}
        - {{ printf "--active-cluster-fingerprint=%s" . | quote }}
        {{- end }}
        {{- end }}
        {{- if or $primary $stagesToken }}
        - --active-cluster-token-secret={{ include "etcd-sync.tokenSecret" .root }}
        {{- end }}
        {{- if $stagesToken }}
        - --store-token
        {{- end }}
        {{- if and $isHook $values.monitor.tokenSecret .root.Release.IsUpgrade (not $values.bootstrap.skipPreflight) }}
        - --required-token-file=/etc/etcd-sync/monitor/token
        {{- end }}
        {{- if $isHook }}
        {{- range include "etcd-sync.podCommands" .root | splitList "\n" }}
        - {{ printf "--pod-command=%s" . | quote }}
        {{- end }}
        {{- end }}
        {{- with .only }}
        - {{ . }}
        {{- end }}
      env:
        {{- include "etcd-sync.environment" .root | nindent 8 }}
      resources:
        {{- toYaml ($values.bootstrap.resources | default dict) | nindent 8 }}
      securityContext:
        {{- include "etcd-sync.containerSecurity" .root | nindent 8 }}
      volumeMounts:
        {{- include "etcd-sync.mounts" .root | nindent 8 }}
        {{- if $primary }}
        - {name: tmp, mountPath: /tmp}
        {{- end }}
        {{- if $fromHost }}
        - {name: host-pki, mountPath: /host/pki, readOnly: true}
        {{- end }}
        {{- if $encryption }}
        - {name: host-encryption, mountPath: /host/encryption, readOnly: true}
        {{- end }}
  volumes:
    {{- include "etcd-sync.files" (dict "root" .root "configMap" .configMap "who" "bootstrap" "isHook" $isHook "tokenSecret" (and $stagesToken "etcd-sync-new-token")) | nindent 4 }}
    {{- if $primary }}
    # Keeps the newly created certificate and key in memory, off the disk.
    - name: tmp
      emptyDir: {medium: Memory, sizeLimit: 8Mi}
    {{- end }}
    {{- if $fromHost }}
    - name: host-pki
      hostPath: {path: {{ quote $pki.directory }}, type: Directory}
    {{- end }}
    {{- if $encryption }}
    # The folder, because mounting a missing file would create it on the node.
    - name: host-encryption
      hostPath: {path: {{ dir $values.encryption.hostFile | quote }}, type: Directory}
    {{- end }}
  {{- $node := or $fromHost (include "etcd-sync.needsNode" .root) }}
  {{- include "etcd-sync.placement" (dict "root" .root "app" .app "controlPlane" $node) | nindent 2 }}
{{- end }}
