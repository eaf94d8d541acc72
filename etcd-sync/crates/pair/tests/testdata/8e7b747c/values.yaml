active_cluster_vip: "[fd00::10]"
active_cluster_etcd_endpoints: ["https://[fd00::11]:2379"]
standby_cluster_etcd_endpoints: ["https://[fd00:1::11]:2379"]
active_cluster_token_secret_ref: primary-token
monitor_check_interval: 1440
detail: true
global:
  registry: {address: registry.example.com/}
  imagePullSecrets: [{name: regcred}]
  images:
    etcdSync:
      repository: dr/etcd-sync
      tag: v1
      digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
image: {pullPolicy: Always}
link: dr-1
replicas: 3
primary: {serverName: etcd, user: root, passwordSecret: primary-password}
standby:
  certificates: host
  secret: own-etcd
  hostPki: /var/lib/rancher/k3s/server/tls/etcd
  hostFiles: {ca: server-ca.crt, cert: client.crt, key: client.key}
  renew: "@hourly"
  serverName: etcd
  user: writer
  passwordSecret: standby-password
encryption: {hostFile: /etc/kubernetes/encryption/provider.yaml, kmsFolder: /var/run/kmsplugin}
runAs: 1000
bootstrap: {enabled: true, skipPreflight: true}
config:
  lease: other-lease
  leader-ttl: 15s
  log-format: json
  transactions-in-flight: 4
  copy-bytes-per-second: 16M
  copy-writes-per-second: 2000
  deletion-limit-count: 1000000
  standby-quota-reserve: 15
  rule: [exclude configmaps namespace=apps name=one, include secrets namespace=cpaas-system name=plan-*]
  exclude-namespace: [shop]
  include-namespace: [operators]
resources: {requests: {cpu: 1, memory: 1Gi}, limits: {cpu: 2, memory: 2Gi}}
monitor:
  resources: {limits: {memory: 1Gi}}
  tokenSecret: monitor-token
  tlsSecret: monitor-tls
  allowedHosts: [dr.example.com]
  primary: {clientSecret: monitor-primary, user: reader, passwordSecret: monitor-primary-password}
  standby: {secret: monitor-standby, user: reader, passwordSecret: monitor-standby-password}
  service: {ipFamilyPolicy: RequireDualStack}
tolerations: []
nodeSelector: {disktype: ssd}
networkPolicy: {enabled: true, apiServerPorts: [8443], from: [{namespaceSelector: {}}, {ipBlock: {cidr: 192.0.2.0/24}}]}
metrics: {serviceMonitor: "true", rules: "true", dashboard: true}
console:
  enabled: true
  flags: {domain: example.com, dns-address: [10.1.0.10], dns-server: 10.0.0.53, dns-zone: example.com, dns-tsig-key-file: /etc/etcd-sync-console/tsig.key, restart-namespace: all, workload-kubeconfig: [/etc/etcd-sync-console/one.conf]}
  secret: console-files
  resources: {limits: {memory: 512Mi}}
drill:
  enabled: true
  schedule: "@daily"
  flags: {drill-name: drill.example.com, dns-resolver: [10.0.0.53, 10.0.0.54], max-lag-revisions: 1000000, dns-tsig-key-file: /etc/etcd-sync-drill/tsig.key}
  secret: drill-keys
  resources: {limits: {memory: 512Mi}}
