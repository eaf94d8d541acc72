{{- if .Values.hub.enabled }}
{{- $hub := dict "root" . "app" "etcd-sync-hub" }}
{{- $values := .Values.hub }}
apiVersion: v1
kind: Service
{{ include "fleet.metadata" $hub }}
spec:
  type: ClusterIP
  ipFamilyPolicy: PreferDualStack
  # The leader labels its own pod.
  selector: {app: etcd-sync-hub, fleet.etcd-sync.io/leader: "true"}
  ports:
    - {name: https, port: 443, targetPort: https}
    - {name: http, port: 80, targetPort: http}
    {{- if $values.connect.enabled }}
    - {name: connect, port: 8123, targetPort: connect}
    {{- end }}
{{- /* The certificates and the APIService share this file, because a generated CA is known only here. */}}
{{- $caBundle := b64enc $values.tls.caBundle }}
{{- if $values.tls.existingSecret }}
{{- $caBundle = $caBundle | default (lookup "v1" "Secret" .Release.Namespace $values.tls.existingSecret | dig "data" "ca.crt" "") }}
{{- else if not $values.tls.selfSigned }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace "etcd-sync-hub-ca" | dig "data" dict }}
{{- $ca := dict }}
{{- if $stored }}{{ $ca = buildCustomCert (get $stored "tls.crt") (get $stored "tls.key") }}{{ else }}{{ $ca = genCA "etcd-sync-hub-ca" 3650 }}{{ end }}
{{- $caBundle = b64enc $ca.Cert }}
---
# No pod mounts this Secret. Upgrades use it to issue certificates.
apiVersion: v1
kind: Secret
{{ include "fleet.metadata" (merge (dict "name" "etcd-sync-hub-ca") $hub) }}
type: kubernetes.io/tls
data:
  tls.crt: {{ $caBundle }}
  tls.key: {{ b64enc $ca.Key }}
{{- $host := printf "etcd-sync-hub.%s.svc" .Release.Namespace }}
{{- $hosts := list $host (printf "%s.cluster.local" $host) (trimSuffix ".svc" $host) "etcd-sync-hub" }}
{{- $certificates := list (dict "name" "etcd-sync-hub-tls" "namespace" .Release.Namespace "subject" "etcd-sync-hub" "hosts" $hosts) }}
{{- if and $values.connect.enabled $values.pair.peerClusterID (not $values.connect.clientCASecret) }}
{{- $certificates = append $certificates (dict "name" "etcd-sync-tunnel-client" "namespace" $values.pair.namespace "subject" $values.pair.peerClusterID "hosts" list) }}
{{- end }}
{{- range $certificates }}
{{- $existing := lookup "v1" "Secret" .namespace .name }}
{{- $data := dig "data" dict $existing }}
{{- if or (ne (get $data "ca.crt") $caBundle) (ne (dig "metadata" "annotations" "fleet.etcd-sync.io/subject" "" $existing) .subject) }}
{{- $certificate := genSignedCert .subject list .hosts 3650 $ca }}
{{- $data = dict "ca.crt" $caBundle "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
{{ include "fleet.metadata" (merge . $hub) }}
  annotations:
    fleet.etcd-sync.io/subject: {{ quote .subject }}
type: kubernetes.io/tls
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
{{- $groups := list "proxies.clusternet.io" }}
{{- if $values.featureGates.ShadowAPI }}{{ $groups = append $groups "shadow" }}{{ end }}
{{- range $groups }}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
{{ include "fleet.metadata" (merge (dict "name" (print "v1alpha1." .) "namespace" "") $hub) }}
spec:
  group: {{ . }}
  version: v1alpha1
  groupPriorityMinimum: 1000
  versionPriority: 100
  service: {name: etcd-sync-hub, namespace: {{ $.Release.Namespace }}, port: 443}
  {{- if $values.tls.selfSigned }}
  # Each replica creates its own certificate, and the leader writes it to caBundle.
  {{- else }}
  caBundle: {{ required "hub.tls.caBundle is not set, and the Secret hub.tls.existingSecret does not exist or has no ca.crt. Set it to the PEM of the CA" $caBundle }}
  {{- end }}
{{- end }}
{{- end }}
