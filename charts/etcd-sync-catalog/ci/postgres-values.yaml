active_cluster_vip: "fd00::10"
standby_cluster_etcd_endpoints: https://etcd.standby.example.com:2379
primaryName: site-a
standbyName: site-b
standby: {certificates: secret, secret: standby-etcd}
encryption: {secret: encryption}
storage: {type: postgres, postgres: {existingSecret: catalog-database}}
runAs: null
apiService:
  caBundle: |
    -----BEGIN CERTIFICATE-----
    -----END CERTIFICATE-----
catalog:
  users: [{kind: Group, name: developers}]
  tlsSecret: catalog-tls
  primary: {clientSecret: reader-primary, user: reader, passwordSecret: reader-password}
  clusterSecrets: [edge-token]
  config: {history: 72h, feature-gates: AllowSyncAllCustomResources=true}
  priorityClassName: high
  allowFrom: [{ipBlock: {cidr: 192.0.2.0/24}}]
