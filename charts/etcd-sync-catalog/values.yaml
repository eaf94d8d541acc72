# Values of the etcd-sync-catalog chart. Install it in the STANDBY cluster, in the namespace of the etcd-sync release, and give it the
# values of that release too:
#
#   helm -n cpaas-system get values etcd-sync -o yaml >synchronizer.yaml
#   helm -n cpaas-system upgrade --install etcd-sync-catalog CHART -f synchronizer.yaml --set primaryName=site-a,standbyName=site-b
#
# Repeat both commands after you change the synchronizer's values.

# Names of the other cluster and of this one in the catalog. They stay with their clusters through a failover. Both are required.
primaryName: ""
standbyName: ""

# Where the objects are stored. Anyone with access to the database can read them in plain text. Of Secrets, only the keys are stored.
storage:
  # persistentVolumeClaim, hostPath or emptyDir: SQLite, with one replica. emptyDir loses the data whenever the pod is replaced.
  # postgres: your own PostgreSQL server, with two replicas.
  type: persistentVolumeClaim
  persistentVolumeClaim:
    # Your own claim. Empty: the chart creates etcd-sync-catalog, which remains after uninstalling.
    existingClaim: ""
    # Empty: the cluster's default. SQLite needs a block device or a local disk, not NFS.
    storageClass: ""
    size: 10Gi
  hostPath:
    # The label kubernetes.io/hostname of the node. Required.
    node: ""
    # An existing directory on that node, which the user runAs may write to.
    path: /var/lib/etcd-sync-catalog
  postgres:
    # Secret with the storage configuration in the key storage-config.yaml. Required. All its keys are files in
    # /etc/etcd-sync-storage, so that the configuration can name certificates.
    existingSecret: ""
    # Every replica serves queries. The holder of the Lease also runs the feeds.
    replicas: 2

# The APIService v1beta1.clusterpedia.io, which makes the catalog reachable through this cluster's API server.
apiService:
  # auto: only with PostgreSQL. While an APIService is unavailable, no namespace can be deleted.
  enabled: auto
  # PEM of the CA of catalog.tlsSecret. Empty: the ca.crt of that Secret.
  caBundle: ""

crds:
  # Install the CRDs of PediaClusters and import policies, unless the cluster already has the catalog's own. They remain after
  # uninstalling.
  install: true

catalog:
  # Subjects that may query the catalog: [{kind: Group, name: developers}]. Each sees only the objects that its permissions in this
  # cluster allow. Cluster administrators need no entry.
  users: []
  # Secret of the type kubernetes.io/tls for the name etcd-sync-catalog.<namespace>.svc. Empty: the chart creates
  # etcd-sync-catalog-tls, which is valid for ten years.
  tlsSecret: ""
  # Separate etcd credentials for the catalog, which only reads. Empty: the synchronizer's credentials.
  primary: {clientSecret: "", user: "", passwordSecret: ""}
  standby: {secret: "", user: "", passwordSecret: ""}
  # Secrets in this namespace that a PediaCluster may name in authenticationFrom. The catalog can read no others through the API,
  # unless an import policy's ClusterRole allows it.
  clusterSecrets: []
  # Secret whose ca.crt verifies the other cluster's API server, for requests that --peer-apiserver forwards to it.
  peerCASecret: ""
  # Any further flag, without the dashes: {history: 72h, exclude-data: [configmaps]}. See etcd-sync-catalog run --help.
  config: {}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}
  podLabels: {}
  podAnnotations: {}
  # Empty: the cluster's default. Replication and failover do not depend on the catalog.
  priorityClassName: ""
  # Who may connect, as peers of a NetworkPolicy. An APIService needs the addresses of the API servers. Empty: everybody.
  allowFrom: []

# The values below have the same meaning and defaults as in the etcd-sync chart, whose values.yaml explains them. That chart's other
# values are accepted and ignored.

active_cluster_vip: ""
active_cluster_etcd_endpoints: ""
standby_cluster_etcd_endpoints: ""
sites: {}
site: ""
link: default

# The pods mount the Secrets that the synchronizer's chart creates.
primary:
  caSecret: remote-etcd-ca
  clientSecret: remote-etcd-client
  serverName: ""
  user: ""
  passwordSecret: ""
  tunnel: false
  proxy: {url: "https://etcd-sync-hub.clusternet-system.svc:8123", secret: etcd-sync-tunnel-client}
standby: {certificates: host, secret: etcd-sync-standby-etcd, serverName: "", user: "", passwordSecret: ""}
encryption: {secret: "", hostFile: "", kmsFolder: ""}

# The synchronizer's flags. The catalog uses those that it also has, such as the scope.
config: {}

global:
  registry:
    address: ""
  images:
    etcdSync:
      # etcd-sync-core lacks the catalog. If the synchronizer's values name it, etcd-sync is used, by its tag.
      repository: etcd-sync
      tag: 0.8.0
      digest: ""
  imagePullSecrets: []
image:
  pullPolicy: IfNotPresent
  # Do not set this. After `helm upgrade --reuse-values`, it shows that the tag is only the default of an earlier chart.
  defaultTag: 0.8.0

runAs: 65532
tolerations:
  - {key: node-role.kubernetes.io/control-plane, operator: Exists}
  - {key: node-role.kubernetes.io/master, operator: Exists}
  - {key: node-role.kubernetes.io/etcd, operator: Exists}
  - {key: CriticalAddonsOnly, operator: Exists}
nodeSelector: {}

# Labels and annotations of all pods. Those of a component take precedence.
podLabels: {}
podAnnotations: {}
networkPolicy:
  enabled: true
podDisruptionBudget:
  enabled: true
