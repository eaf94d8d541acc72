# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: clusternet:system:bootstrapping
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
rules:
  - {apiGroups: [clusters.clusternet.io], resources: [clusterregistrationrequests], verbs: [get, create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: clusternet:system:bootstrapping
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "clusternet:system:bootstrapping"}
subjects:
  - kind: Group
    name: system:bootstrappers:clusternet:register-cluster-token
  - kind: ServiceAccount
    name: cluster-bootstrap-use
    namespace: clusternet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: clusternet:system:root-ca
  namespace: "kube-public"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
rules:
  # An agent compares this certificate with its pinned hashes before it sends a token.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [kube-root-ca.crt], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: clusternet:system:root-ca
  namespace: "kube-public"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "clusternet:system:root-ca"}
subjects:
  - kind: User
    name: system:anonymous
