# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: v1
kind: Service
metadata:
  name: etcd-sync-hub
  namespace: "clusternet-system"
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
spec:
  type: ClusterIP
  ipFamilyPolicy: PreferDualStack
  # The leader labels its own pod.
  selector: {app: etcd-sync-hub, fleet.etcd-sync.io/leader: "true"}
  ports:
    - {name: https, port: 443, targetPort: https}
    - {name: http, port: 80, targetPort: http}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1alpha1.proxies.clusternet.io
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
spec:
  group: proxies.clusternet.io
  version: v1alpha1
  groupPriorityMinimum: 1000
  versionPriority: 100
  service: {name: etcd-sync-hub, namespace: clusternet-system, port: 443}
  # Each replica creates its own certificate, and the leader writes it to caBundle.
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata:
  name: v1alpha1.shadow
  labels:
    app: etcd-sync-hub
    app.kubernetes.io/name: etcd-sync
    app.kubernetes.io/instance: etcd-sync-fleet
    app.kubernetes.io/component: etcd-sync-hub
    app.kubernetes.io/version: "0.8.0"
spec:
  group: shadow
  version: v1alpha1
  groupPriorityMinimum: 1000
  versionPriority: 100
  service: {name: etcd-sync-hub, namespace: clusternet-system, port: 443}
  # Each replica creates its own certificate, and the leader writes it to caBundle.
