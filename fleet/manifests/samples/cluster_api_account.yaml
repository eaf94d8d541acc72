# An account for the hub's --cluster-api-kubeconfig. Apply it in the management cluster.
# WARNING: a ClusterResourceSet can create any object, so this account controls every workload cluster.
apiVersion: v1
kind: ServiceAccount
metadata: {name: etcd-sync-hub, namespace: capi-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: etcd-sync-hub-cluster-api}
rules:
  - {apiGroups: [cluster.x-k8s.io], resources: [clusters], verbs: [list]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [clusternet-cluster-api], verbs: [get]}
  # With server-side apply, permission to create can be limited to a name.
  - {apiGroups: [""], resources: [secrets], resourceNames: [clusternet-agent-token], verbs: [create, patch]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [clusternet-agent-deploy, clusternet-agent-rbac], verbs: [create, patch]}
  - {apiGroups: [addons.cluster.x-k8s.io], resources: [clusterresourcesets], resourceNames: [clusternet-cluster-api], verbs: [create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: etcd-sync-hub-cluster-api}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: etcd-sync-hub-cluster-api}
subjects: [{kind: ServiceAccount, name: etcd-sync-hub, namespace: capi-system}]
