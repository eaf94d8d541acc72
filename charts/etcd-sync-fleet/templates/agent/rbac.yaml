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
  - {apiGroups: [""], resources: [serviceaccounts/token], resourceNames: [etcd-sync-deployer], verbs: [create]}
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
{{ include "fleet.role" (merge (dict "name" $name "namespace" "kube-system") $agent) }}
rules:
  # The flags of the control plane's pods have the cluster's address ranges.
  - {apiGroups: [""], resources: [pods], verbs: [list]}
{{ include "fleet.role" (merge (dict "name" $name "namespace" "") $agent) }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [list]}
  {{- if .Values.agent.reportFreeCapacity }}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  {{- end }}
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [get]}
  {{- if .Values.agent.featureGates.MultiClusterService }}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports], verbs: [list, watch]}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports/status], verbs: [patch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
  {{- end }}
{{- $deployer := dict "root" . "app" "etcd-sync-deployer" }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "fleet.metadata" $deployer }}
{{- with .Values.agent.deployerRules }}
{{ include "fleet.role" (merge (dict "name" (printf "etcd-sync-deployer-%s" $.Release.Namespace) "namespace" "") $deployer) }}
rules:
  {{- range . }}
  - {{ toJson . }}
  {{- end }}
  {{- if $.Values.agent.featureGates.MultiClusterService }}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [get, create, patch, delete]}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports], verbs: [get, create, patch, delete]}
  {{- end }}
{{ include "fleet.role" (merge (dict "name" (printf "etcd-sync-deployer-%s" $.Release.Namespace) "namespace" "kube-public") $deployer) }}
rules:
  # The gate of a standby, and the ledger of deployments. An apply names its object, so it can create only that one.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [etcd-sync], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [etcd-sync-deployed], verbs: [get, create, patch]}
{{- end }}
{{- end }}
