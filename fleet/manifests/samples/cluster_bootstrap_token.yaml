# WARNING: the token 07401b.f395accd246ae52d is publicly known. Anyone who can reach this API server can use it to register a
# cluster, and gets every permission of the group system:authenticated. Anyone can also pose as the parent to a new agent that has no CA.
# Apply this file only in a test cluster. For your own token:
#
#   kubeadm token create --ttl 0 --groups system:bootstrappers:clusternet:register-cluster-token
#
# The API server needs --enable-bootstrap-token-auth.
apiVersion: v1
kind: Secret
metadata:
  name: bootstrap-token-07401b
  namespace: kube-system
type: bootstrap.kubernetes.io/token
stringData:
  description: "WARNING: a publicly known sample token that registers clusters. Delete it after testing."
  token-id: "07401b"
  token-secret: f395accd246ae52d
  usage-bootstrap-authentication: "true"
  usage-bootstrap-signing: "true"
  auth-extra-groups: system:bootstrappers:clusternet:register-cluster-token
