# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcd-sync-agent
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-agent
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-agent
    app.kubernetes.io/version: "0.8.0"
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcd-sync-deployer
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-deployer
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-deployer
    app.kubernetes.io/version: "0.8.0"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: etcd-sync-agent-clusternet-system
  labels:
    app: etcd-sync-agent
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-agent
    app.kubernetes.io/version: "0.8.0"
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [list]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: etcd-sync-deployer-clusternet-system
  labels:
    app: etcd-sync-deployer
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-deployer
    app.kubernetes.io/version: "0.8.0"
rules:
  - {"apiGroups":["*"],"resources":["*"],"verbs":["get","list","watch","create","update","patch","delete"]}
  - {"apiGroups":["rbac.authorization.k8s.io"],"resources":["roles","clusterroles"],"verbs":["bind","escalate"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: etcd-sync-agent-clusternet-system
  labels:
    app: etcd-sync-agent
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-agent
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "etcd-sync-agent-clusternet-system"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-agent
    namespace: clusternet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: etcd-sync-deployer-clusternet-system
  labels:
    app: etcd-sync-deployer
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-deployer
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "etcd-sync-deployer-clusternet-system"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-deployer
    namespace: clusternet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-sync-agent
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-agent
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-agent
    app.kubernetes.io/version: "0.8.0"
rules:
  # Permission to create cannot be limited to a name.
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [clusternet-agent], verbs: [get, update]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [etcd-sync-agent-key, parent-cluster], verbs: [get, patch]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [clusternet-agent-cluster-registration], verbs: [get]}
  - {apiGroups: [""], resources: [serviceaccounts/token], resourceNames: [etcd-sync-deployer], verbs: [create]}
  - {apiGroups: [events.k8s.io], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-sync-agent-clusternet-system
  namespace: "kube-system"
  labels:
    app: etcd-sync-agent
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-agent
    app.kubernetes.io/version: "0.8.0"
rules:
  # The flags of the control plane's pods have the cluster's address ranges.
  - {apiGroups: [""], resources: [pods], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-sync-deployer-clusternet-system
  namespace: "kube-public"
  labels:
    app: etcd-sync-deployer
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-deployer
    app.kubernetes.io/version: "0.8.0"
rules:
  # The gate of a standby, and the ledger of deployments. An apply names its object, so it can create only that one.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [etcd-sync], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [etcd-sync-deployed], verbs: [get, create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-sync-agent
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-agent
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-agent
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "etcd-sync-agent"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-agent
    namespace: clusternet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-sync-agent-clusternet-system
  namespace: "kube-system"
  labels:
    app: etcd-sync-agent
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-agent
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "etcd-sync-agent-clusternet-system"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-agent
    namespace: clusternet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-sync-deployer-clusternet-system
  namespace: "kube-public"
  labels:
    app: etcd-sync-deployer
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-deployer
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "etcd-sync-deployer-clusternet-system"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-deployer
    namespace: clusternet-system
