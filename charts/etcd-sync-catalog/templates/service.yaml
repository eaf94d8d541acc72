apiVersion: v1
kind: Service
metadata:
  {{- include "catalog.metadata" . | nindent 2 }}
spec:
  type: ClusterIP
  ipFamilyPolicy: PreferDualStack
  selector: {app: etcd-sync-catalog}
  ports:
    - {name: https, port: 443, targetPort: https}
{{- /* The certificate and the APIService share this file, because a generated CA is known only here. */}}
{{- $tls := lookup "v1" "Secret" .Release.Namespace (include "catalog.tlsSecret" .) | dig "data" dict }}
{{- if not .Values.catalog.tlsSecret }}
{{- if not $tls }}
{{- $host := printf "etcd-sync-catalog.%s.svc" .Release.Namespace }}
{{- $ca := genCA "etcd-sync-catalog-ca" 3650 }}
{{- /* The loopback names are for `kubectl port-forward`. */}}
{{- $names := list $host (printf "%s.cluster.local" $host) (trimSuffix ".svc" $host) "etcd-sync-catalog" "localhost" }}
{{- $certificate := genSignedCert "etcd-sync-catalog" (list "127.0.0.1" "::1") $names 3650 $ca }}
{{- $tls = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: etcd-sync-catalog-tls
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "catalog.labels" . | nindent 4 }}
type: kubernetes.io/tls
data:
  {{- toYaml $tls | nindent 2 }}
{{- end }}
{{- if include "catalog.apiService" . }}
{{- $caBundle := and .Values.catalog.tlsSecret .Values.apiService.caBundle | default "" | b64enc | default (get $tls "ca.crt") }}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1beta1.clusterpedia.io
  labels:
    {{- include "catalog.labels" . | nindent 4 }}
spec:
  group: clusterpedia.io
  version: v1beta1
  groupPriorityMinimum: 1000
  versionPriority: 100
  service: {name: etcd-sync-catalog, namespace: {{ .Release.Namespace }}, port: 443}
  caBundle: {{ required "apiService.caBundle is not set, and the Secret catalog.tlsSecret does not exist or has no ca.crt. Set it to the PEM of the CA" $caBundle }}
{{- end }}
