# Generated from charts/etcd-sync-fleet by scripts/fleet-manifests. Do not edit.
apiVersion: v1
kind: Namespace
metadata:
  name: "clusternet-reserved"
  annotations:
    # Deleting this namespace deletes all Manifests.
    helm.sh/resource-policy: keep
