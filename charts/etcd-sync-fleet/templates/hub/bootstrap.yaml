{{- if .Values.hub.enabled }}
{{- $hub := dict "root" . "app" "etcd-sync-hub" }}
{{- $group := "system:bootstrappers:clusternet:register-cluster-token" }}
{{- $subjects := list (dict "kind" "Group" "name" $group) (dict "kind" "ServiceAccount" "name" "cluster-bootstrap-use" "namespace" .Release.Namespace) }}
{{ include "fleet.role" (merge (dict "name" "clusternet:system:bootstrapping" "namespace" "" "subjects" $subjects) $hub) }}
rules:
  - {apiGroups: [clusters.clusternet.io], resources: [clusterregistrationrequests], verbs: [get, create]}
{{- if .Values.hub.publishCA }}
{{- $anonymous := list (dict "kind" "User" "name" "system:anonymous") }}
{{ include "fleet.role" (merge (dict "name" "clusternet:system:root-ca" "namespace" "kube-public" "subjects" $anonymous) $hub) }}
rules:
  # An agent compares this certificate with its pinned hashes before it sends a token.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [kube-root-ca.crt], verbs: [get]}
{{- end }}
{{- with .Values.hub.bootstrapToken }}
{{- $parts := splitList "." . }}
---
apiVersion: v1
kind: Secret
{{ include "fleet.metadata" (merge (dict "name" (printf "bootstrap-token-%s" (first $parts)) "namespace" "kube-system") $hub) }}
type: bootstrap.kubernetes.io/token
data:
  description: {{ b64enc "Registers clusters with etcd-sync-hub." }}
  token-id: {{ first $parts | b64enc }}
  token-secret: {{ last $parts | b64enc }}
  usage-bootstrap-authentication: {{ b64enc "true" }}
  usage-bootstrap-signing: {{ b64enc "true" }}
  auth-extra-groups: {{ b64enc $group }}
{{- end }}
{{- end }}
