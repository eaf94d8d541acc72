# Every parameter of the platform's form, and the node's encryption configuration.
active_cluster_vip: 192.0.2.10
active_cluster_etcd_endpoints: https://192.0.2.11:12379, https://192.0.2.12:12379
standby_cluster_etcd_endpoints: https://198.51.100.11:2379,https://198.51.100.12:2379
active_cluster_token_secret_ref: primary-token
monitor_check_interval: 5
detail: true
workload_clusters: true
global:
  registry: {address: "registry.example.com:5000"}
  imagePullSecrets: [regcred, {name: other}]
encryption: {hostFile: /etc/kubernetes/encryption-provider.conf}
