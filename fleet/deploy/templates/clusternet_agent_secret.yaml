# The agent's registration settings. Fill them in with envsubst, and apply the result in the child.
apiVersion: v1
kind: Secret
metadata:
  name: clusternet-agent-cluster-registration
  namespace: clusternet-system
stringData:
  # The HTTPS URL of the parent's API server.
  parentURL: "${PARENTURL}"
  # A bootstrap token, or the token of the service account cluster-bootstrap-use.
  regToken: "${REGTOKEN}"
  # Hashes of the parent's CAs, as for `kubeadm join`: sha256:HEX,sha256:HEX.
  # Empty: regToken must be a bootstrap token that has signed kube-public/cluster-info in the parent.
  caHash: "${CAHASH}"
