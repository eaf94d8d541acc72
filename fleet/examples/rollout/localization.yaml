# The values of one standby. Fill in DEDICATED_NAMESPACE (see `kubectl get mcls -A`) and PRIMARY_VIP with envsubst, and apply the
# result in the parent.
apiVersion: apps.clusternet.io/v1alpha1
kind: Localization
metadata: {name: etcd-sync, namespace: "${DEDICATED_NAMESPACE}"}
spec:
  feed: {apiVersion: apps.clusternet.io/v1alpha1, kind: HelmChart, name: etcd-sync, namespace: rollout}
  overridePolicy: ApplyNow
  overrides:
    # By default, uninstalling promotes a standby whose primary is unreachable. Keep uninstall.activate beside the primary's
    # address: the chart cannot be installed without the address, so deleting an override never restores that default.
    - name: standby-values
      type: Helm
      value: |
        active_cluster_vip: "${PRIMARY_VIP}"
        uninstall:
          activate: false
