# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: etcd-sync-hub-shadow
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
rules:
  # The path of a custom resource's replicas.
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], verbs: [get]}
  # Validation of cluster-scoped objects. Grant create on any others that you distribute.
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [create]}
  - apiGroups: [admissionregistration.k8s.io, apiextensions.k8s.io, apiregistration.k8s.io, node.k8s.io, scheduling.k8s.io, storage.k8s.io]
    resources: ["*"]
    verbs: [create]
  - {apiGroups: [networking.k8s.io], resources: [ingressclasses], verbs: [create]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [roles, clusterroles], verbs: [bind, escalate]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: etcd-sync-hub-shadow
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "etcd-sync-hub-shadow"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-hub
    namespace: clusternet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-sync-hub-shadow
  namespace: "clusternet-reserved"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
    fleet.etcd-sync.io/cluster-local: "true"
rules:
  - {apiGroups: [apps.clusternet.io], resources: [manifests], verbs: [get, list, watch, create, update, patch, delete]}
  # Validation. A dry run needs the same permissions as a real request.
  - {apiGroups: ["*"], resources: ["*"], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-sync-hub-shadow
  namespace: "clusternet-reserved"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
    fleet.etcd-sync.io/cluster-local: "true"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "etcd-sync-hub-shadow"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-hub
    namespace: clusternet-system
