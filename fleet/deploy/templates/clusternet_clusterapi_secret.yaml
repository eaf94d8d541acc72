# The settings of the agents that Cluster API installs. Fill them in with envsubst, and apply the result in the management cluster.
apiVersion: v1
kind: Secret
metadata:
  name: clusternet-cluster-api
  namespace: capi-system
stringData:
  # The image etcd-sync-fleet in the hub's version, with its registry and tag.
  image: "${IMAGE}"
  # The HTTPS URL of the parent's API server.
  parentURL: "${PARENTURL}"
  # The registration token. The hub copies it to every namespace that has a provisioned Cluster.
  regToken: "${REGTOKEN}"
  # Hashes of the parent's CAs, as for `kubeadm join`: sha256:HEX,sha256:HEX.
  # Empty: regToken must be a bootstrap token that has signed kube-public/cluster-info in the parent.
  caHash: "${CAHASH}"
