# Installs the plugin on the standby's global cluster; the platform gives it another name. spec.config has the fields of the
# form.
apiVersion: cluster.alauda.io/v1alpha1
kind: ModuleInfo
metadata:
  name: global-etcd-sync
  annotations:
    cpaas.io/display-name: etcd-sync
    cpaas.io/module-name: '{"en": "Alauda Container Platform etcd Synchronizer", "zh": "Alauda Container Platform etcd Synchronizer"}'
  labels:
    cpaas.io/cluster-name: global
    cpaas.io/module-name: etcd-sync
    cpaas.io/module-type: plugin
    cpaas.io/product: Platform-Center
spec:
  version: 0.8.0
  config:
    active_cluster_vip: 192.0.2.10
    # Only if the VIP does not forward port 2379.
    active_cluster_etcd_endpoints: https://192.0.2.11:2379,https://192.0.2.12:2379,https://192.0.2.13:2379
    standby_cluster_etcd_endpoints: https://198.51.100.11:2379,https://198.51.100.12:2379,https://198.51.100.13:2379
    # Secret in cpaas-system with a token of the primary's API server, if it has another name than etcd-sync-active-cluster-token.
    #active_cluster_token_secret_ref: primary-global-token
    # Or the token itself.
    #active_cluster_token: eyJhbGciOi
    # Only without the primary's ca.crt in that Secret. The log of the Job etcd-sync-bootstrap shows how to get it.
    #active_cluster_fingerprint: '3A:F1:…'
    monitor_check_interval: 1
    detail: false
    workload_clusters: true
  # For values that the form does not have: any value of the chart (etcd-sync/values.yaml), below the chart's name in the
  # ModulePlugin. It overrides the form.
  #valuesOverride:
  #  acp/etcd-sync:
  #    drill: {enabled: true}
  #    config: {leader-ttl: 15s}
