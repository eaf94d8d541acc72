# Values of the etcd-sync-fleet chart. Enable the hub in the parent, and the agent in each child. A cluster can be both.
# The name of the release's namespace must start with clusternet-system, because those namespaces are never synchronized.

hub:
  enabled: false
  # Only the leader receives traffic.
  replicas: 2
  # auto: approve the first request of every new cluster. manual: wait for `etcd-sync-hub approve`.
  approval: auto
  # A bootstrap token to create for the agents: 6 lower-case letters or digits, a dot, and 16 more. Use the same token in both
  # clusters of a pair. Empty: create a token yourself.
  bootstrapToken: ""
  # Let anonymous clients read this cluster's CA certificate. Agents that pin a hash need it, unless kube-public/cluster-info exists.
  publishCA: true
  # A hub on a standby needs neither of these values, because it obeys the gate kube-public/etcd-sync.
  pair:
    # The namespace of the synchronizer, which gets the tunnel's client certificate. Required with peerClusterID.
    namespace: ""
    # The cluster ID of the pair's other cluster, if this hub carries the tunnel to it.
    peerClusterID: ""
  connect:
    # Serve HTTP CONNECT on port 8123, for the synchronizer's primary.tunnel. With pair.peerClusterID, the chart also creates the
    # client certificate etcd-sync-tunnel-client in pair.namespace.
    enabled: false
    # Secret whose ca.crt verifies the clients, if you issue their certificates yourself. Required with tls.existingSecret.
    clientCASecret: ""
  tls:
    # Secret of the type kubernetes.io/tls for the name etcd-sync-hub.<namespace>.svc. Empty: the chart creates a CA and a
    # certificate, which are valid for ten years.
    existingSecret: ""
    # PEM of that certificate's CA. Empty: the ca.crt of the Secret.
    caBundle: ""
    # Let each replica create its own certificate, which the leader writes to the APIServices. To turn this off later with
    # Helm 4, upgrade with --force-conflicts.
    selfSigned: false
  # Secret whose key `token` protects the page and the metrics. Empty: the page works only through `kubectl port-forward`.
  tokenSecret: ""
  # Who may connect to the page and the metrics, as peers of a NetworkPolicy. Empty: everybody.
  allowFrom: []
  # Secret whose key `kubeconfig` is for a Cluster API management cluster, which then installs the agent in its clusters.
  clusterAPISecret: ""
  # Wait for an approval before uninstalling from most or all of a Subscription's clusters because they were deselected.
  uninstallBrake: true
  # Deployer distributes Subscriptions, and lets the hub read and write all Secrets.
  # ShadowAPI serves `kubectl clusternet`, and lets the hub create the objects that it validates, including any role.
  featureGates: {SocketConnection: true, Deployer: true, ShadowAPI: true}
  # Any further flag, without the dashes. See etcd-sync-hub --help.
  config: {}
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    # The limit includes up to eight Helm processes and their files.
    limits: {memory: 2Gi}
  podLabels: {}
  podAnnotations: {}
  priorityClassName: ""

# Access to the children through the hub. Every caller also needs credentials for the child.
proxy:
  # Subjects that may use the proxy: [{kind: Group, name: operators}]. Cluster administrators need no entry.
  users: []
  # Let anonymous callers use the proxy. Anyone who can reach the parent's API server can then reach every child's.
  anonymous: false

agent:
  enabled: false
  replicas: 2
  # The HTTPS URL of the parent's API server, and the registration token. If both are empty, create the Secret
  # clusternet-agent-cluster-registration yourself, with the keys parentURL, regToken and optionally caHash.
  parentURL: ""
  token: ""
  # The parent's CAs, in PEM or as hashes (sha256:HEX). For a pair, give those of both clusters. If both values are empty, the
  # token must be a bootstrap token that has signed the parent's ConfigMap kube-public/cluster-info, as with kubeadm.
  caBundle: ""
  caHashes: []
  # The name and labels of the ManagedCluster. Empty: a generated name.
  clusterName: ""
  clusterLabels: {}
  # With Push or Dual and the feature gate AppPusher, the hub deploys to this cluster. Otherwise the agent does.
  syncMode: Pull
  # The cluster-wide rights with which the parent's Subscriptions are deployed. Narrower rules need these verbs on each deployed
  # kind, and get, list and watch on pods and replicasets for Helm. The import policy clusternet reads with them too.
  # WARNING: by default, the parent fully controls this cluster. Set [] if the parent must deploy nothing.
  deployerRules:
    - {apiGroups: ["*"], resources: ["*"], verbs: [get, list, watch, create, update, patch, delete]}
    - {apiGroups: [rbac.authorization.k8s.io], resources: [roles, clusterroles], verbs: [bind, escalate]}
  # Let the agent list all pods, to report the free capacity for Subscriptions that divide replicas dynamically.
  reportFreeCapacity: true
  # This cluster's etcd endpoints, which the hub may then reach through the tunnel.
  etcdEndpoints: []
  # In a standby: the monitor from which the agent reports the Link.
  monitor:
    # For example http://etcd-sync-monitor.cpaas-system.svc
    url: ""
    # Secrets in this namespace with the monitor's token (key `token`) and CA (key `ca.crt`).
    tokenSecret: ""
    caSecret: ""
    # The names of the other cluster and of this one in the Link.
    primaryName: ""
    standbyName: ""
  featureGates: {SocketConnection: true}
  # Further environment variables, as in a pod: [{name: HTTPS_PROXY, value: "http://proxy.example.com:3128"}].
  env: []
  # Any further flag, without the dashes. See etcd-sync-agent --help.
  config: {}
  resources:
    requests: {cpu: 20m, memory: 32Mi}
    # The limit includes one Helm process and its files.
    limits: {memory: 768Mi}
  podLabels: {}
  podAnnotations: {}
  priorityClassName: ""

crds:
  # Install the hub's CRDs, unless the cluster already has the fleet's own. They remain after uninstalling.
  install: true

# The values below have the same meaning as in the etcd-sync chart, whose values.yaml explains them.

metrics:
  serviceMonitor: auto
  rules: auto
  labels: {}
  docsUrl: ""

global:
  registry:
    address: ""
  images:
    etcdSync:
      # This image has the hub, the agent and Helm.
      repository: etcd-sync-fleet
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
