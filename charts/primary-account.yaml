# A service account for the PRIMARY (docs/install.md). The standby's bootstrap Job uses its token to get credentials for the primary's etcd.
# The account can create pods in kube-system, and so become root on the control plane nodes. Protect its token like admin.conf.
apiVersion: v1
kind: ServiceAccount
metadata: {name: etcd-sync-bootstrap, namespace: kube-system}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata:
  name: etcd-sync-bootstrap
  namespace: kube-system
  annotations: {kubernetes.io/service-account.name: etcd-sync-bootstrap}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: etcd-sync-bootstrap, namespace: kube-system}
rules:
  # The pod that signs the client certificate, on a control-plane node. Permission to create cannot be limited to a name.
  - {apiGroups: [""], resources: [pods], verbs: [create]}
  - {apiGroups: [""], resources: [pods], resourceNames: [etcd-sync-sign], verbs: [get, delete]}
  # The pod returns the certificate in its log.
  - {apiGroups: [""], resources: [pods/log], resourceNames: [etcd-sync-sign], verbs: [get]}
  # The CA of the API server, if the chart has active_cluster_fingerprint instead of a ca.crt.
  - {apiGroups: [""], resources: [configmaps], resourceNames: [kube-root-ca.crt], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: etcd-sync-bootstrap, namespace: kube-system}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: etcd-sync-bootstrap}
subjects: [{kind: ServiceAccount, name: etcd-sync-bootstrap, namespace: kube-system}]
