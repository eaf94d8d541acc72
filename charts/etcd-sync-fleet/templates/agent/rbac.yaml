{{- if .Values.agent.enabled }}
{{- $agent := dict "root" . "app" "etcd-sync-agent" }}
{{- /* A child with two parents has two releases, so objects outside of the namespace need separate names. */}}
{{- $name := printf "etcd-sync-agent-%s" .Release.Namespace }}
apiVersion: v1
kind: ServiceAccount
{{ include "fleet.metadata" $agent }}
{{ include "fleet.role" $agent }}
rules:
  # Permission to create cannot be limited to a name.
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [clusternet-agent], verbs: [get, update]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [etcd-sync-agent-key, parent-cluster], verbs: [get, patch]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [clusternet-agent-cluster-registration], verbs: [get]}
{{ include "fleet.role" (merge (dict "name" $name "namespace" "kube-system") $agent) }}
rules:
  # The flags of the control plane's pods have the cluster's address ranges.
  - {apiGroups: [""], resources: [pods], verbs: [list]}
{{ include "fleet.role" (merge (dict "name" $name "namespace" "") $agent) }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [list]}
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [get]}
{{- end }}
