# The Lease of an operator that leads on the primary.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: operator
spec:
  holderIdentity: operator-1
  leaseDurationSeconds: 15
