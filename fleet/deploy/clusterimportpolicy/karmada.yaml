# Imports each member of Karmada that is Ready and in Push mode. Apply it to the Karmada API server, and point the catalog's
# --kubeconfig there.
#
# The ClusterRole lets the catalog, and so every author of a policy, read all Secrets. See docs/catalog/import-policies.md.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: etcd-sync-catalog:import:karmada
  labels:
    catalog.etcd-sync.io/aggregate-to-import: "true"
rules:
  - {apiGroups: [cluster.karmada.io], resources: [clusters], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [secrets], verbs: [get, list, watch]}
---
apiVersion: policy.clusterpedia.io/v1alpha1
kind: ClusterImportPolicy
metadata:
  name: karmada
spec:
  source: {group: cluster.karmada.io, resource: clusters}
  references:
    - key: member
      group: ""
      resource: secrets
      namespaceTemplate: "{{ .source.spec.secretRef.namespace }}"
      nameTemplate: "{{ .source.spec.secretRef.name }}"
  nameTemplate: "karmada-{{ .source.metadata.name }}"
  creationCondition: |
    {{ range .source.status.conditions }}
      {{ if eq .type "Ready" }}{{ and (eq .status "True") (eq $.source.spec.syncMode "Push") }}{{ end }}
    {{ end }}
  template: |
    {{- $secret := .references.member.data -}}
    spec:
      apiserver: {{ quote .source.spec.apiEndpoint }}
      tokenData: {{ quote $secret.token }}
      caData: {{ or $secret.caBundle (fail "the member's Secret has no caBundle") | quote }}
      syncResources:
        - {group: "", resources: [namespaces, nodes, pods, services, configmaps]}
        - {group: apps, resources: ["*"]}
