# A registration token for a parent without bootstrap tokens. Kubernetes writes it to the key `token` of the Secret.
# It does not expire, but it is not valid in the standby after a failover. Agents need the parent's CA or its hash with it.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: cluster-bootstrap-use
  namespace: clusternet-system
automountServiceAccountToken: false
---
apiVersion: v1
kind: Secret
metadata:
  name: cluster-bootstrap-use
  namespace: clusternet-system
  annotations:
    kubernetes.io/service-account.name: cluster-bootstrap-use
type: kubernetes.io/service-account-token
