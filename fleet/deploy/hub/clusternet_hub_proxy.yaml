# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: clusternet:system:socketsproxy
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
rules:
  - {apiGroups: [proxies.clusternet.io], resources: [sockets/proxy], verbs: ["*"]}
  # Callers pass their credentials for the child as extras of the user clusternet.
  - {apiGroups: [""], resources: [users], resourceNames: [clusternet], verbs: [impersonate]}
  - apiGroups: [authentication.k8s.io]
    resources:
      - userextras/clusternet-token
      - userextras/clusternet-certificate
      - userextras/clusternet-privatekey
      - userextras/clusternet-impersonate-user
      - userextras/clusternet-impersonate-group
      - userextras/clusternet-impersonate-uid
    verbs: [impersonate]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: clusternet:system:impersonated
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
rules:
  # The API server authorizes such a request as the impersonated user.
  - {apiGroups: [proxies.clusternet.io], resources: [sockets/proxy], verbs: ["*"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: clusternet:system:impersonated
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "clusternet:system:impersonated"}
subjects:
  - kind: User
    name: clusternet
