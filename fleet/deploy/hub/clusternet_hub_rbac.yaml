# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: etcd-sync-hub
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: etcd-sync-hub
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
rules:
  - {apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create]}
  - {apiGroups: [authorization.k8s.io], resources: [subjectaccessreviews], verbs: [create]}
  # The leader's certificate.
  - {apiGroups: [apiregistration.k8s.io], resources: [apiservices], resourceNames: [v1alpha1.proxies.clusternet.io, v1alpha1.shadow], verbs: [get, patch]}
  - {apiGroups: [clusters.clusternet.io], resources: [clusterregistrationrequests], verbs: [get, list, watch, patch, delete]}
  - {apiGroups: [clusters.clusternet.io], resources: [clusterregistrationrequests/status], verbs: [patch]}
  - {apiGroups: [clusters.clusternet.io], resources: [managedclusters], verbs: [get, list, watch, create, patch]}
  # Each child's namespace, account and token. RBAC cannot limit these rules to namespaces that do not exist yet, so protect
  # the hub's account like a cluster administrator's.
  - {apiGroups: [""], resources: [namespaces], verbs: [get, create, patch]}
  - {apiGroups: [""], resources: [serviceaccounts], verbs: [create, patch, deletecollection]}
  - {apiGroups: [""], resources: [serviceaccounts/token], verbs: [create]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [roles, rolebindings, clusterroles, clusterrolebindings], verbs: [create, patch]}
  # The children's permissions. The hub must hold them to grant them.
  - {apiGroups: [clusters.clusternet.io], resources: [managedclusters/status], verbs: [get, update, patch]}
  - {apiGroups: [fleet.etcd-sync.io], resources: [links, links/status], verbs: [get, list, watch, create, update, patch, delete]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update, patch, delete]}
  - {apiGroups: ["", events.k8s.io], resources: [events], verbs: [get, list, watch, create, update, patch, delete]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [child-cluster-deployer], verbs: [get, list, watch, create, update, patch, delete]}
  - {apiGroups: [proxies.clusternet.io], resources: [sockets, sockets/attach], verbs: [get]}
  - {apiGroups: [apps.clusternet.io], resources: [descriptions, helmreleases], verbs: [get, list, watch]}
  - {apiGroups: [apps.clusternet.io], resources: [descriptions/status, helmreleases/status], verbs: [get, update, patch]}
  # Distribution. The Secrets are the logins of chart repositories, and their copies for children.
  - {apiGroups: [apps.clusternet.io], resources: [subscriptions, bases, manifests, helmcharts, localizations, globalizations], verbs: [get, list, watch]}
  - {apiGroups: [apps.clusternet.io], resources: [subscriptions, subscriptions/status, bases/status, helmcharts/status], verbs: [patch]}
  - {apiGroups: [apps.clusternet.io], resources: [bases, descriptions, helmreleases], verbs: [create, update, patch, delete]}
  - {apiGroups: [""], resources: [namespaces], verbs: [list]}
  - {apiGroups: [""], resources: [secrets], verbs: [get, list, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: etcd-sync-hub
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "etcd-sync-hub"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-hub
    namespace: clusternet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-sync-hub
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
rules:
  # The leader's label.
  - {apiGroups: [""], resources: [pods], verbs: [list, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-sync-hub
  namespace: "kube-system"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
rules:
  # The CAs of client certificates and of the API server's proxy.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [extension-apiserver-authentication], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd-sync-hub
  namespace: "kube-public"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
rules:
  # The gate, which marks a standby.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [etcd-sync], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-sync-hub
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "etcd-sync-hub"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-hub
    namespace: clusternet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-sync-hub
  namespace: "kube-system"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "etcd-sync-hub"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-hub
    namespace: clusternet-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd-sync-hub
  namespace: "kube-public"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "etcd-sync-hub"}
subjects:
  - kind: ServiceAccount
    name: etcd-sync-hub
    namespace: clusternet-system
