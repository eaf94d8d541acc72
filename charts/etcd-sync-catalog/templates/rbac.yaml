{{- $labels := include "catalog.labels" . }}
{{- $subjects := printf "[{kind: ServiceAccount, name: etcd-sync-catalog, namespace: %q}]" .Release.Namespace }}
{{- /* Objects outside of the release's namespace need a separate name for each release. */}}
{{- $name := printf "etcd-sync-catalog-%s" .Release.Namespace -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "catalog.metadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "catalog.metadata" . | nindent 2 }}
rules:
  # The Lease of the replica that runs the feeds. Permission to create cannot be limited to a name.
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [etcd-sync-catalog], verbs: [get, update]}
  # The ConfigMap that publishes the cluster's role.
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [etcd-sync-role], verbs: [get, update]}
  {{- with .Values.catalog.clusterSecrets }}
  # Only these, because this namespace also has etcd's keys, and a PediaCluster can send a Secret to any server.
  - {apiGroups: [""], resources: [secrets], resourceNames: {{ toJson . }}, verbs: [get]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "catalog.metadata" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: etcd-sync-catalog}
subjects: {{ $subjects }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: kube-system
  labels:
    {{- $labels | nindent 4 }}
rules:
  # The CAs of client certificates and of the API server's proxy.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [extension-apiserver-authentication], verbs: [get, list, watch]}
  # The cluster's identity, by which import policies recognize a failover.
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: kube-system
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: {{ $subjects }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: kube-public
  labels:
    {{- $labels | nindent 4 }}
rules:
  # The gate, which stops import policies on a standby.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [etcd-sync], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: kube-public
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: {{ $subjects }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
rules:
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
  - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  - {apiGroups: [cluster.clusterpedia.io], resources: [pediaclusters, clustersyncresources], verbs: [list, watch]}
  - {apiGroups: [cluster.clusterpedia.io], resources: [pediaclusters/status], verbs: [patch]}
  # Import policies.
  - {apiGroups: [cluster.clusterpedia.io], resources: [pediaclusters], verbs: [get, create, patch, delete]}
  - {apiGroups: [policy.clusterpedia.io], resources: [clusterimportpolicies], verbs: [get, list, watch, patch]}
  - {apiGroups: [policy.clusterpedia.io], resources: [pediaclusterlifecycles], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [policy.clusterpedia.io], resources: [clusterimportpolicies/status, pediaclusterlifecycles/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects: {{ $subjects }}
---
# Access to the sources and references of import policies. It is empty until a policy's own ClusterRole is applied.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-import
  labels:
    {{- $labels | nindent 4 }}
aggregationRule:
  clusterRoleSelectors:
    - matchLabels: {catalog.etcd-sync.io/aggregate-to-import: "true"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-import
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}-import}
subjects: {{ $subjects }}
---
# Access to the catalog's paths for the two clusters. The catalog then checks the user's permissions for the objects themselves.
# This role gives no access to a PediaCluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-user
  labels:
    {{- $labels | nindent 4 }}
rules:
  - {apiGroups: [clusterpedia.io], resources: [collectionresources], verbs: [get, list]}
  # The verb watch is for the paths of `kubeconfig --long-watches`.
  - {apiGroups: [clusterpedia.io], resources: ["*"], resourceNames: [api, apis, version], verbs: [get, watch]}
  - apiGroups: [clusterpedia.io]
    resources: [resources/{{ .Values.primaryName }}, resources/{{ .Values.standbyName }}, resources/primary, resources/standby]
    resourceNames: [clusters]
    verbs: [get, watch]
  # Self reviews through the APIService, which k9s and `kubectl auth` need.
  - apiGroups: [clusterpedia.io]
    resources: [resources/authentication.k8s.io, resources/authorization.k8s.io]
    resourceNames: [apis]
    verbs: [create]
  {{- /* For one cluster, this permission covers every POST, so it would also admit forwarded ones. */}}
  {{- $config := include "catalog.config" . | fromYaml }}
  {{- $subresources := get $config "allowed-proxy-subresources" | default list | include "etcd-sync.list" | nospace | splitList "," }}
  {{- $gates := get $config "feature-gates" | toJson | replace "AllowProxyRequestToClusters=false" "" }}
  {{- if not (or (without $subresources "" "log" "pods/log") (contains "AllowProxyRequestToClusters" $gates)) }}
  - apiGroups: [clusterpedia.io]
    resources: [resources/{{ .Values.primaryName }}, resources/{{ .Values.standbyName }}, resources/primary, resources/standby]
    resourceNames: [clusters]
    verbs: [create]
  {{- end }}
{{- with .Values.catalog.users }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-user
  labels:
    {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}-user}
subjects:
  {{- toYaml . | nindent 2 }}
{{- end }}
