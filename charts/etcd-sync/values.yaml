# Values of the etcd-sync chart. Install it in the STANDBY cluster, the one that receives the data.
# The values above `sites` are the parameters of the platform's plugin form.

# Address of the primary cluster: its virtual IP, IPv4 or IPv6, or a host name, without a port.
# Its etcd is expected at port 2379, its API server (queried for its version only) at 6443.
active_cluster_vip: ""

# URLs of the primary's etcd, if the virtual IP does not forward port 2379: a list, or one string with commas.
# "https://10.0.0.11:2379,https://10.0.0.12:2379". Empty: https://<active_cluster_vip>:2379.
active_cluster_etcd_endpoints: ""

# URLs of this cluster's own etcd: all its members. If empty, each pod learns them from the member on its own node (port 2379), and
# cannot start while that member is down. With standby.certificates=host the pods run on control-plane nodes in any case.
standby_cluster_etcd_endpoints: ""

# Secret in this namespace with a token for the primary's API server (key `token`) and its CA certificates (key `ca.crt`).
# Empty: etcd-sync-active-cluster-token.
active_cluster_token_secret_ref: ""

# Without that `ca.crt`: SHA-256 fingerprints of the certificates of the primary's API servers, "3A:F1:…". A list, or one string
# with commas. The bootstrap Job's refusal shows how to get them. The Job then adds `ca.crt` to the Secret.
active_cluster_fingerprint: ""

# Minutes between two comparisons of all keys, 1 to 1440.
monitor_check_interval: 1

# Log a line for every key that is written, deleted or buffered. Values are never logged.
detail: false

# On Alauda Container Platform: copy the workload clusters, identity providers and alert rules from cpaas-system.
# The platform's form turns this on (docs/install-platform.md).
workload_clusters: false

# The form's answers for namespaces in which the standby has workloads of its own, comma separated (docs/scope.md).
# They add to exclude-namespace, block-namespace and run-namespace in `config`.
keep_namespaces: ""
block_namespaces: ""
run_namespaces: ""
# The form's service accounts for allow-reader, comma separated.
allowed_readers: ""

# The token itself. The chart stores it in the Secret etcd-sync-active-cluster-token. A JWT may be in base64.
# Ignored if active_cluster_token_secret_ref is set.
active_cluster_token: ""

# Both clusters by name, so that one file serves both installations. It replaces the first three values, and the console's
# dns-address and dns-from. Each site has:
#   vip: its address, as in active_cluster_vip
#   etcdEndpoints: optional URLs of its etcd members, which both clusters must reach
#   dnsAddress: optional list of the domain's addresses while it serves. Default: the vip
sites: {}
# The name of this cluster in sites. Messages, the dashboard and the alerts show both names.
site: ""

global:
  registry:
    # Prefix of every image's repository: "registry.example.com:5000".
    address: ""
  # Every image of the chart; the platform's packager reads this list.
  images:
    # Contains etcd-sync, etcd-sync-monitor and etcd-sync-catalog.
    etcdSync:
      # Without the registry and the tag. etcd-sync-core, which lacks the catalog, works too.
      repository: etcd-sync
      # The version of the workspace (Cargo.toml), as in Chart.yaml.
      tag: 0.8.0
      # "sha256:…": replaces the tag.
      digest: ""
      # For the platform's packager: the image supports arm64 and comes from a third party.
      support_arm: true
      thirdparty: true
  # Names of Secrets: ["regcred"], or [{name: regcred}].
  imagePullSecrets: []

image:
  pullPolicy: IfNotPresent
  # Do not set this. After `helm upgrade --reuse-values`, it shows that the tag is only the default of an earlier chart.
  defaultTag: 0.8.0

# Name of the pair, 1 to 40 lower-case letters, digits and dashes. Its state is stored in the standby's etcd below
# /etcd-sync/<link>/. Use the same name in each installation, or everything is copied again.
link: default

# Number of synchronizers. One is the leader; another takes over within seconds.
# Before Kubernetes 1.27, replicas may share a node.
replicas: 2

# How to log in to the primary's etcd. If the two Secrets do not exist, the bootstrap Job creates them with the token above.
primary:
  # Secret with the CA certificates in `ca.crt`. Empty: the endpoints are http, or the system trusts their certificates.
  caSecret: remote-etcd-ca
  # Secret with the client certificate, type kubernetes.io/tls. Empty: none.
  clientSecret: remote-etcd-client
  # A name in the primary's server certificates, if its address is not one of their names.
  serverName: ""
  # An etcd user, if authentication is enabled, and the Secret with its `password`.
  user: ""
  passwordSecret: ""
  # Reach the primary's etcd and API server through the hub's tunnel, if the primary accepts no inbound connections.
  tunnel: false
  proxy:
    # The hub's CONNECT listener.
    url: https://etcd-sync-hub.clusternet-system.svc:8123
    # Secret with the hub's ca.crt, and with tls.crt and tls.key for the primary's cluster ID. The hub's chart creates it.
    secret: etcd-sync-tunnel-client

# How to log in to this cluster's own etcd.
standby:
  # host: the bootstrap Job copies etcd's CA certificate, a client certificate and its key from the control-plane node into a Secret.
  # secret: you create the Secret, with ca.crt, tls.crt and tls.key; without a name the endpoints are http.
  certificates: host
  # Name of that Secret.
  secret: etcd-sync-standby-etcd
  # Folder on control-plane nodes, with the CA certificate and a certificate that etcd accepts from a client. Empty: the default
  # of kubeadm, k3s or RKE2 (files/distributions.yaml), by the cluster's version. The same holds for each file.
  hostPki: ""
  hostFiles: {ca: "", cert: "", key: ""}
  # Cron schedule for copying the node's renewed certificates, and for renewing the client certificate that the bootstrap
  # Job created for the primary. Empty: only helm upgrade does this.
  renew: "37 2 * * *"
  # A name in the server certificates, if the address is not one of their names.
  serverName: ""
  # An etcd user, if authentication is enabled, and the Secret with its `password`.
  user: ""
  passwordSecret: ""

# Encryption at rest: the EncryptionConfiguration of the API servers, the same on both sides.
encryption:
  # Your own Secret with the key encryption-provider.conf. Empty: see hostFile.
  secret: ""
  # File on control-plane nodes that the bootstrap Job copies into the Secret etcd-sync-encryption; only with
  # standby.certificates=host. Its folder is mounted read-only, because mounting a missing file would create it.
  # "/etc/kubernetes/encryption-provider.conf". Empty: nothing is encrypted.
  hostFile: ""
  # Folder on control-plane nodes with the sockets of KMS plugins, as in the encryption config: it is mounted at the
  # same path. The user of the pods (runAs) must be allowed to write to the sockets.
  kmsFolder: ""
  # The pod that copies hostFile when it changes.
  resources:
    requests: {cpu: 5m, memory: 16Mi}
    limits: {memory: 64Mi}
  podLabels: {}
  podAnnotations: {}

# cert-manager can issue primary.clientSecret.
certManager:
  enabled: false
  # An issuer with the CA of the PRIMARY's etcd.
  issuerRef:
    name: ""
    kind: Issuer
    group: cert-manager.io

# Before an installation and an upgrade, a Job reads the files of the node (standby.certificates=host), creates the Secrets of `primary` if they
# do not exist, and runs the preflight of a copy. If it fails, the installation fails, and the Job's log shows the reason.
bootstrap:
  enabled: true
  skipPreflight: false
  # If the key of etcd's CA exists only on the PRIMARY's control plane nodes, a short-lived pod signs the client certificate there.
  # Set its image if those nodes cannot pull this cluster's image: "registry.example.com/etcd-sync:0.8.0". Empty: the same image.
  primaryImage: ""
  # These also apply to that pod, and to the renewal.
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  podLabels: {}
  podAnnotations: {}

# Before the release is uninstalled, a Job checks for objects, pods and controllers that wait for the promotion (docs/concepts.md). If the
# primary is down, it promotes this cluster and activates them. If the primary is up and any are waiting, uninstalling fails.
# The credentials that etcd-sync created are deleted with the release.
uninstall:
  # false: no Job. Waiting objects, the pod block, the holds and the credentials are kept for a later installation with the same link name.
  activate: true
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  podLabels: {}
  podAnnotations: {}

# Any further flag, without the dashes: {leader-ttl: 15s, rule: [exclude secrets name=mine]}. See etcd-sync run --help.
# Copied workloads get no pods on the standby, unless their namespace runs: {run-namespace: [monitoring]} (docs/scope.md).
config: {}

resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 1Gi}

# User and group of the pods. null: the platform chooses them (OpenShift does, and accepts no others).
runAs: 65532

monitor:
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  podLabels: {}
  podAnnotations: {}
  # Separate credentials for the monitor, which reads both clusters and writes three keys on the standby.
  # Empty: the synchronizer's credentials.
  primary: {clientSecret: "", user: "", passwordSecret: ""}
  standby: {secret: "", user: "", passwordSecret: ""}
  # Secret with a `token` for the dashboard, /metrics and comparisons of values (Authorization: Bearer). Anyone who can
  # reach /check can still compare keys. It shows key names, never values.
  tokenSecret: ""
  # Secret of the type kubernetes.io/tls: the monitor then answers over HTTPS, on port 443 of its Service. It reloads a renewed certificate.
  tlsSecret: ""
  # The name that Prometheus requires in that certificate. Empty: etcd-sync-monitor.<namespace>.svc.
  tlsServerName: ""
  # Additional host names for requests without the token, such as the name of an Ingress. IP addresses and the Service's names always work.
  allowedHosts: []
  service:
    # SingleStack, PreferDualStack or RequireDualStack.
    ipFamilyPolicy: PreferDualStack

# Where the pods may run. If the pods need a control-plane node, its label is always required in addition. The last
# two are taints of k3s and RKE2.
tolerations:
  - {key: node-role.kubernetes.io/control-plane, operator: Exists}
  - {key: node-role.kubernetes.io/master, operator: Exists}
  - {key: node-role.kubernetes.io/etcd, operator: Exists}
  - {key: CriticalAddonsOnly, operator: Exists}
nodeSelector: {}

# Labels and annotations of all pods. Those of a component take precedence.
podLabels: {}
podAnnotations: {}

# Priority of the pods when a node is full. Empty: the cluster's default.
priorityClassName: system-cluster-critical

# Allows only the necessary traffic of the pods: /metrics, /check; etcd, DNS, API servers.
networkPolicy:
  enabled: true
  # Who may read /check and /metrics, as peers of a NetworkPolicy: [{namespaceSelector: {}}] is every pod of the cluster and
  # no node. Empty: everybody who can reach the pods.
  from: []
  # Ports of the API servers, on the nodes (the target ports of the Service).
  apiServerPorts: [443, 6443]

# For Prometheus and Grafana. auto: only if the cluster has the kind.
metrics:
  serviceMonitor: auto
  rules: auto
  # Labels of both: {release: kube-prometheus-stack}. Empty: the matchLabels of the cluster's Prometheus objects.
  labels: {}
  # URL of this release's docs folder, used as the prefix of each alert's runbook_url. Empty: "docs".
  docsUrl: ""
  # A ConfigMap with the label grafana_dashboard.
  dashboard: true

# A drain evicts one synchronizer at a time.
podDisruptionBudget:
  enabled: true

# A pod with the runbook's commands, ready to run in this cluster: kubectl -n cpaas-system exec -it deploy/etcd-sync-console -- etcd-sync failover
# Its account may list every object, including Secrets, and delete pods in the namespaces where services are restarted.
console:
  enabled: true
  # Flags of these commands, without the dashes. To switch the domain: {domain: global.example.com, dns-address: [10.1.0.10],
  # dns-server: 10.0.0.53, dns-zone: example.com, dns-tsig-key-file: /etc/etcd-sync-console/tsig.key}
  flags: {}
  # Secret with the files for these flags, mounted at /etc/etcd-sync-console: tsig.key, kubeconfigs of workload clusters.
  secret: ""
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 1Gi}
  podLabels: {}
  podAnnotations: {}

# Rehearses a switch on a schedule, and changes nothing that serves users: see docs/prepare.md. Its account may list every object
# of this cluster, including Secrets, and run commands in the pods of one namespace.
drill:
  enabled: false
  schedule: "17 3 * * *"
  # Flags in addition to console.flags: {drill-name: drill.example.com}. Outside cpaas-system, console.flags needs
  # lookup-pod, the pod that resolves the name. The drill may run commands only in that pod's namespace.
  flags: {}
  # Secret with files for these flags: {dns-tsig-key-file: /etc/etcd-sync-drill/tsig.key}.
  secret: ""
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}
  podLabels: {}
  podAnnotations: {}
