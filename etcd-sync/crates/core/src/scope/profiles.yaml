# Resource profiles: how the resources of Kubernetes and its add-ons behave on a standby.
# docs/reference/scope.md describes the fields.
#
# A built-in resource has no group in its key (`leases/<namespace>/<name>`), and some have an old name (`minions`). The entries for
# add-ons are model-labelled from the source that each one names; they were not tested with the running add-on.
#
# `acts-outside` resources wait for the promotion, unless `stays-live` gives a reason. The first entry that gives a resource a class
# applies, so put an exception before its group.
#
# Give a new `local` entry `unhashed: true`, so that the scope's fingerprint stays the same.
#
# `controllers` lists Leases that are never held, as NAMESPACE/LEASE. List only what a standby needs for itself, and remember that
# such a controller also sees the copied objects.
#
# `run-namespaces` lists namespaces whose pods run on a passive standby. Never list one whose programs change the outside world for
# copied objects, or destroy something when objects wait. Namespaces that are not synchronized need no entry: that covers OpenShift's
# own, and add-ons in kube-system, such as Cilium, Antrea, Kube-OVN and kube-vip.

# Kubernetes: cluster-local resources
- keys: [masterleases/**]
  class: local
  label: apiserver_identity
  why: API server addresses have a 15 s lease; a copy never expires, and the standby would serve dead endpoints.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controlplane/reconcilers
- keys: [peerserverleases/**]
  class: local
  label: apiserver_identity
  why: API server peers have a 15 s lease; a copy never expires, and the standby would proxy to dead peers.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/staging/src/k8s.io/apiserver/pkg/reconcilers
- keys: [storageversions/**]
  class: local
  label: apiserver_identity
  why: Each API server records the versions that it can encode here, and the standby's would overwrite a copy.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/apiserverinternal/storageversion
- keys: [services/specs/default/kubernetes]
  class: local
  label: apiserver_identity
  why: The Service of the cluster's own API server is never repaired once it is overwritten.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controlplane/controller/kubernetesservice
- keys: [configmaps/kube-system/extension-apiserver-authentication]
  class: local
  label: apiserver_identity
  why: The local API server publishes its own client CAs here.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controlplane/controller/clusterauthenticationtrust
- keys: [configmaps/kube-system/kube-apiserver-legacy-service-account-token-tracking]
  class: local
  label: apiserver_identity
  why: Records when the local API server began to track token Secrets; its controllers use the date to delete unused ones.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controlplane/controller/legacytokentracking
- keys: [namespaces/default, namespaces/kube-node-lease, namespaces/kube-public, namespaces/kube-system]
  class: local
  label: apiserver_identity
  why: Every API server creates this namespace, and its UID identifies the cluster.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controlplane/controller/systemnamespaces
- keys: [ranges/**]
  class: local
  label: allocator
  why: Bitmaps of the cluster IPs and node ports in use locally; a copy would cause addresses to be allocated twice.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/core/service/allocator
- keys: [ipaddresses/**]
  class: local
  label: allocator
  why: Cluster IPs in use locally; the API server repairs them every 3 minutes.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/core/service/ipallocator
- keys: [servicecidrs/**]
  class: local
  label: allocator
  why: The Service networks of this cluster; its API server hands out addresses from them.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/networking/servicecidr
- keys: [minions/**]
  class: local
  label: node_identity
  why: Nodes are the machines of this cluster.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/core/node
- keys: [csinodes/**]
  class: local
  label: node_identity
  why: The storage drivers on the machines of this cluster.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/storage/csinode
- keys: [volumeattachments/**]
  class: local
  label: node_identity
  why: Volumes attached to the machines of this cluster.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/storage/volumeattachment
- keys: [resourceslices/**]
  class: local
  label: node_identity
  why: Devices of the machines of this cluster.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/resource/resourceslice
- keys: [devicetaintrules/**]
  class: local
  label: node_identity
  why: Taints devices of the machines of this cluster, and evicts the pods that use them.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/devicetainteviction
- keys: [resourcepoolstatusrequests/**]
  class: local
  label: node_identity
  why: A request about the devices of this cluster, which its own controller answers and deletes within a day.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/resourcepoolstatusrequest
- keys: [csistoragecapacities/**]
  class: local
  label: node_identity
  why: How much storage the machines of this cluster can reach; its storage drivers write it.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/storage/csistoragecapacity
- keys: [pods/**]
  class: local
  label: pod
  why: Pods are bound to nodes that the standby lacks; it would delete them and recreate its own, forever.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/podgc
- keys: [podcertificaterequests/**]
  class: local
  label: pod
  why: A pod's request for a short-lived certificate is valid only for that pod and its node.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/certificates/podcertificaterequest
- keys: [podgroups/**]
  class: local
  label: pod
  why: The running instance of a group of pods; local controllers and the scheduler keep their own.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/scheduling/podgroup
- keys: [compositepodgroups/**]
  class: local
  label: pod
  why: The running instance of several pod groups; local controllers keep their own.
  source: https://github.com/kubernetes/kubernetes/tree/v1.37.3/pkg/registry/scheduling/compositepodgroup
- keys: [evictionrequests/**, evictions/**]
  class: local
  label: pod
  why: Each evicts one pod of this cluster, which it names by its UID.
  source: https://github.com/kubernetes/kubernetes/tree/v1.37.3/pkg/registry/lifecycle
- keys: [podschedulingcontexts/**]
  class: local
  label: pod
  why: The scheduler's choice of a node for one pod of this cluster.
  source: https://github.com/kubernetes/kubernetes/tree/v1.31.14/pkg/registry/resource/podschedulingcontext
- keys: [leases/**]
  class: local
  label: lease_holder
  why: A holder from another cluster in a Lease blocks leader election on the standby.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/coordination/lease
- keys: [leasecandidates/**]
  class: local
  label: lease_holder
  why: Candidates for leader election are local processes.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/coordination/leasecandidate
- keys: [events/**]
  class: local
  label: event
  why: Events expire by an etcd lease and describe what happens in one cluster.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/core/event
- keys: [certificatesigningrequests/**]
  class: local
  label: request
  why: The standby's controllers would approve and sign a request meant for the primary, and delete it within a day.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/certificates
- keys: [storageversionmigrations/**]
  class: local
  label: request
  why: Each one rewrites the stored objects of one cluster up to a revision of its own etcd.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/storageversionmigrator
- keys: [services/endpoints/default/kubernetes, endpointslices/default/kubernetes]
  class: local
  label: apiserver_identity
  why: The local API servers restore their addresses in it, but not their ports.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controlplane/reconcilers
- keys: [configmaps/*/kube-root-ca.crt]
  class: local
  label: cluster_ca
  why: The local controller writes this cluster's CA into every namespace and overwrites any other content.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/certificates/rootcacertpublisher
- keys: [configmaps/*/openshift-service-ca.crt]
  class: local
  label: cluster_ca
  why: OpenShift's controller writes this cluster's service CA into every namespace and overwrites any other content.
  source: https://github.com/openshift/kubernetes
- keys: ["clustertrustbundles/kubernetes.io:kube-apiserver-serving:*"]
  class: local
  label: cluster_ca
  why: The local controller publishes the CA of this cluster under this name and deletes every other one.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/certificates/clustertrustbundlepublisher

# kubeadm, k3s and RKE2: bootstrap data for joining nodes
- keys: [configmaps/kube-public/cluster-info]
  class: local
  label: bootstrap
  why: Address and CA of this cluster, for machines that join it.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/cmd/kubeadm/app/phases
- keys: [configmaps/kube-system/kubeadm-config]
  class: local
  label: bootstrap
  why: kubeadm's record of this cluster.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/cmd/kubeadm/app/phases
- keys: [configmaps/kube-system/kubelet-config*]
  class: local
  label: bootstrap
  why: kubeadm's kubelet configuration for machines that join this cluster.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/cmd/kubeadm/app/phases
- keys: [configmaps/kube-system/kube-proxy]
  class: local
  label: bootstrap
  why: kube-proxy's configuration holds the address of the API server of this cluster.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/cmd/kubeadm/app/phases
- keys: [secrets/kube-system/bootstrap-token-*]
  class: local
  label: bootstrap
  why: A bootstrap token lets machines join this cluster only.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/cmd/kubeadm/app/phases
- keys: [secrets/kube-system/kubeadm-certs]
  class: local
  label: bootstrap
  why: The control plane certificates of this cluster; they are kept for two hours.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/cmd/kubeadm/app/phases
- keys: ["clusterroles/kubeadm:*", "clusterrolebindings/kubeadm:*"]
  class: local
  label: bootstrap
  why: kubeadm creates these on each cluster, for machines that join it.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/cmd/kubeadm/app/phases
- keys: [secrets/kube-system/*.node-password.*]
  class: local
  label: bootstrap
  why: k3s and RKE2 identify a machine of this cluster by the hash in it.
  source: https://github.com/k3s-io/k3s
- keys: [secrets/kube-system/k3s-serving]
  class: local
  label: bootstrap
  why: The certificate of the k3s servers of this cluster, with their addresses.
  source: https://github.com/k3s-io/k3s
- keys: [secrets/kube-system/rke2-serving]
  class: local
  label: bootstrap
  why: The certificate of the RKE2 servers of this cluster, with their addresses.
  source: https://github.com/k3s-io/k3s
- keys: [configmaps/kube-system/*-etcd-snapshots]
  class: local
  label: bootstrap
  why: The etcd snapshots that k3s or RKE2 took of this cluster.
  source: https://github.com/k3s-io/k3s

# Alauda Container Platform: both management clusters are called `global`
- keys: [platform.tkestack.io/clusters/global]
  class: local
  label: platform
  why: The virtual IP and the control-plane nodes of this cluster.
  source: https://github.com/alauda/acp-docs
- keys: [platform.tkestack.io/clustercredentials/cc-global]
  class: local
  why: The credential with which the platform reaches this cluster.
  source: https://github.com/alauda/knowledge
- keys: [cluster.alauda.io/clustermodules/global]
  class: local
  label: platform
  why: The version of the platform on this cluster; the standby is upgraded at another time.
  source: https://github.com/alauda/acp-docs
- keys: [cluster.alauda.io/moduleinfoes/global-*]
  class: local
  why: The plugins of this cluster, which name its own nodes.
  source: https://github.com/alauda/acp-docs
- keys: [product.alauda.io/productbases/**]
  class: local
  label: platform
  why: The installation on this cluster, with the address of its own registry.
  source: https://github.com/alauda/acp-docs
- keys: [cluster.alauda.io/etcdencryptionconfigs/**]
  class: local
  label: platform
  why: Which control-plane node of this cluster has which revision of the encryption keys.
  source: https://github.com/alauda/acp-docs
- keys: [kubeovn.io/ips/**]
  class: local
  label: platform
  why: The addresses that the platform's network has given to the pods and nodes of this cluster.
  source: https://github.com/alauda/acp-docs
- keys: [kubeovn.io/subnets/join]
  class: local
  label: platform
  why: The network between the nodes and the pods of this cluster.
  source: https://github.com/alauda/acp-docs
- keys: [kubeovn.io/subnets/ovn-default]
  class: local
  label: platform
  why: The pod network of this cluster.
  source: https://github.com/alauda/acp-docs
- run-namespaces: [cpaas-system]
  keeps-pods: true
  why: The synchronizer, its monitor and the catalog run here by default, and so may the command that makes the standby.
  source: https://github.com/alauda/acp-docs/blob/f5a958d55a8c/docs/en/install/global_dr.mdx

# The catalog: each cluster has its own installation
- keys: [configmaps/*/etcd-sync-role]
  class: local
  label: catalog
  why: The catalog publishes this cluster's role here; a copy would tell the standby's controllers that they may write.
  source: https://kubernetes.io/docs/concepts/configuration/configmap/
- keys: [apiregistration.k8s.io/apiservices/v1beta1.clusterpedia.io]
  class: local
  label: catalog
  why: Registers this cluster's catalog; a copy without a running catalog would block the deletion of namespaces.
  source: https://kubernetes.io/docs/concepts/extend-kubernetes/api-extension/apiserver-aggregation/
- resources: [clusterimportpolicies.policy.clusterpedia.io, pediaclusterlifecycles.policy.clusterpedia.io]
  class: inert
  why: They only create PediaClusters in their own cluster, and the catalog pauses that while the gate kube-public/etcd-sync exists.
  source: https://github.com/clusterpedia-io/clusterpedia
- resources: [pediaclusters.cluster.clusterpedia.io, clustersyncresources.cluster.clusterpedia.io]
  class: inert
  why: They name the clusters and resources to read, and reading changes nothing in those clusters.
  source: https://github.com/clusterpedia-io/clusterpedia

# The fleet: each cluster has its own hub and agents
- keys: [namespaces/clusternet-system*, "*/clusternet-system*/**", "*/*/clusternet-system*/**"]
  class: local
  label: fleet
  why: This cluster's hub and agents run here; a copy would give the standby's agent the primary's key and credentials.
  source: https://github.com/clusternet/clusternet/tree/19245ba/deploy
- controllers: ["clusternet-system*/*"]
  why: The standby's own hub and agents report its link, and can carry its replication through a tunnel.
  source: https://github.com/clusternet/clusternet/tree/19245ba/deploy
- controllers: ["*/clusternet-agent"]
  why: In a child's namespace this Lease is a heartbeat, so a renewed hold would make a silent child look alive.
  source: https://github.com/clusternet/clusternet/tree/19245ba
- run-namespaces: ["clusternet-system*"]
  keeps-pods: true
  why: Without the standby's own hub and agents, a link that uses their tunnel would stop.
  source: https://github.com/clusternet/clusternet/blob/19245baa3558/deploy/hub/clusternet_hub_deployment.yaml
# The next two entries hold only for etcd-sync's hub and agent. Other controllers of these APIs do not obey the gate.
- resources:
    - bases.apps.clusternet.io
    - descriptions.apps.clusternet.io
    - globalizations.apps.clusternet.io
    - helmcharts.apps.clusternet.io
    - helmreleases.apps.clusternet.io
    - localizations.apps.clusternet.io
    - manifests.apps.clusternet.io
    - subscriptions.apps.clusternet.io
    - clusterregistrationrequests.clusters.clusternet.io
    - managedclusters.clusters.clusternet.io
  class: inert
  why: The hub and the deployer of etcd-sync obey the gate kube-public/etcd-sync, so a standby changes no child for these copies.
  source: https://github.com/clusternet/clusternet/tree/19245ba
- resources: [serviceexports.multicluster.x-k8s.io, serviceimports.multicluster.x-k8s.io]
  class: inert
  why: The hub of etcd-sync obeys the gate kube-public/etcd-sync, so a standby's hub imports no Service for these copies.
  source: https://github.com/kubernetes-sigs/mcs-api
- resources: [links.fleet.etcd-sync.io]
  class: inert
  why: A Link only reports the state of a replication, and no controller acts on it.
  source: https://kubernetes.io/docs/concepts/extend-kubernetes/api-extension/custom-resources/

# OpenShift: the cluster itself, its machines and its networks
- keys: [config.openshift.io/**]
  class: local
  label: openshift
  why: Version, addresses, networks and features of this cluster; a copy would start an upgrade or change its addresses.
  source: https://github.com/openshift/api
- keys: [operator.openshift.io/**, "*.operator.openshift.io/**"]
  class: local
  label: openshift
  why: The configuration of this cluster's operators, and its revision on each node.
  source: https://github.com/openshift/api
- keys: [machine.openshift.io/**]
  class: local
  label: openshift
  why: The machines of this cluster; local controllers would create or delete real ones for a copy.
  source: https://github.com/openshift/api
- keys: [machineconfiguration.openshift.io/**]
  class: local
  label: openshift
  why: The operating system of the machines of this cluster; another cluster's configuration would restart them.
  source: https://github.com/openshift/api
- keys: [autoscaling.openshift.io/**]
  class: local
  label: openshift
  why: It creates and removes machines of this cluster.
  source: https://github.com/openshift/api
- keys: [network.openshift.io/**]
  class: local
  label: openshift
  why: The networks assigned to this cluster's nodes and namespaces.
  source: https://github.com/openshift/api
- keys: [security.internal.openshift.io/rangeallocations/**]
  class: local
  label: allocator
  why: The user ids that this cluster has given to its namespaces.
  source: https://github.com/openshift/api
- keys: [apiserver.openshift.io/apirequestcounts/**]
  class: local
  label: openshift
  why: Request counts of the API servers of this cluster.
  source: https://github.com/openshift/api
- keys:
    - namespaces/openshift
    - namespaces/openshift-*
    - "*/openshift/**"
    - "*/openshift-*/**"
    - "*/*/openshift/**"
    - "*/*/openshift-*/**"
  class: local
  label: openshift
  why: OpenShift's own components run here, with separate certificates and keys in each cluster.
  source: https://github.com/openshift/api

# Kubernetes: objects that every API server creates or restores
- keys: ["clusterroles/system:*", "clusterrolebindings/system:*", "roles/*/system:*", "rolebindings/*/system:*"]
  class: local
  label: bootstrap_policy
  why: Names with `system:` are reserved for Kubernetes; each API server and add-on restores its own version of them.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/plugin/pkg/auth/authorizer/rbac/bootstrappolicy
- keys: [clusterroles/cluster-admin]
  class: local
  label: bootstrap_policy
  why: The local API server restores its version of it at every start.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/plugin/pkg/auth/authorizer/rbac/bootstrappolicy
- keys: [clusterroles/admin, clusterroles/edit, clusterroles/view]
  class: local
  label: bootstrap_policy
  why: The local API server restores it, and a local controller fills it from the roles that are labelled for it.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/plugin/pkg/auth/authorizer/rbac/bootstrappolicy
- keys: [clusterrolebindings/cluster-admin, roles/kube-system/extension-apiserver-authentication-reader]
  class: local
  label: bootstrap_policy
  why: The local API server restores its version of it at every start.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/plugin/pkg/auth/authorizer/rbac/bootstrappolicy
- keys: [priorityclasses/system-cluster-critical, priorityclasses/system-node-critical]
  class: local
  label: bootstrap_policy
  why: Each API server creates these system objects, and rejects other versions of them.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/scheduling/rest
- keys:
    - flowschemas/exempt
    - flowschemas/catch-all
    - prioritylevelconfigurations/exempt
    - prioritylevelconfigurations/catch-all
  class: local
  label: bootstrap_policy
  why: Mandatory; the local API server restores it within a minute.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/flowcontrol/rest
- keys:
    - flowschemas/system-nodes
    - flowschemas/system-node-high
    - flowschemas/probes
    - flowschemas/system-leader-election
    - flowschemas/kube-controller-manager
    - flowschemas/kube-scheduler
    - flowschemas/kube-system-service-accounts
    - flowschemas/service-accounts
    - flowschemas/global-default
    - prioritylevelconfigurations/system
    - prioritylevelconfigurations/node-high
    - prioritylevelconfigurations/leader-election
    - prioritylevelconfigurations/workload-high
    - prioritylevelconfigurations/workload-low
    - prioritylevelconfigurations/global-default
  class: local
  label: bootstrap_policy
  why: Suggested by every API server, which restores it within a minute unless an annotation forbids it.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/flowcontrol/rest
- keys: [flowschemas/endpoint-controller, flowschemas/workload-leader-election]
  class: local
  label: bootstrap_policy
  why: Built into API servers before 1.34; a newer local one deletes it within a minute.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/flowcontrol/rest

# Kubernetes: fields that each cluster writes for itself
- kinds:
    - CronJob
    - DaemonSet
    - Deployment
    - FlowSchema
    - HorizontalPodAutoscaler
    - Ingress
    - Job
    - Namespace
    - PersistentVolume
    - PersistentVolumeClaim
    - PodDisruptionBudget
    - PriorityLevelConfiguration
    - ReplicaSet
    - ReplicationController
    - ResourceClaim
    - ResourceQuota
    - Service
    - StatefulSet
  own-protobuf-fields: [[3]]
  why: The controllers of each cluster write the status.
  source: https://github.com/kubernetes/api
- kinds: [MutatingWebhookConfiguration, ValidatingWebhookConfiguration]
  own-protobuf-fields: [[2, 2, 2]]
  why: An injector in each cluster writes its own CA into webhooks[].clientConfig.caBundle.
  source: https://cert-manager.io/docs/concepts/ca-injector/
- kinds: [APIService]
  own-fields: [/spec/caBundle]
  why: An injector in each cluster writes its own CA.
  source: https://cert-manager.io/docs/concepts/ca-injector/
- kinds: [CustomResourceDefinition]
  own-fields: [/spec/conversion/webhook/clientConfig/caBundle, /spec/conversion/webhookClientConfig/caBundle]
  why: An injector in each cluster writes its own CA. The second path is that of v1beta1, in which CRDs are stored.
  source: https://github.com/kubernetes/apiextensions-apiserver

# Kubernetes and the platform: objects that change resources outside the cluster
- resources: [cronjobs.batch, jobs.batch]
  class: acts-outside
  removable: true
  why: The Jobs run on both clusters.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/cronjob
- resources: ["*.platform.tkestack.io"]
  class: acts-outside
  stays-live: The standby's own platform needs these objects to run.
  why: Both management clusters would install and change the same workload clusters and machines.
  source: https://github.com/alauda/acp-docs
- resources: [machineinventories.elemental.cattle.io, machineregistrations.elemental.cattle.io]
  class: acts-outside
  why: Both management clusters would send plans to the same hosts, and register new ones.
  source: https://github.com/alauda/immutable-infra-docs/blob/fd4d43f/docs/en/global/disaster_recovery.mdx
- resources: [disabletokens.auth.alauda.io, inspections.ait.alauda.io, inspectiondetails.ait.alauda.io]
  class: inert
  expected-surplus: true
  why: The platform records logouts and inspections on each cluster, and removes the old records.
  source: https://github.com/alauda/knowledge
- resources: [alertrules.ait.alauda.io, connectors.dex.coreos.com]
  class: inert
  why: They only tell each cluster which rules to evaluate, and through which providers users log in.
  source: https://github.com/alauda/acp-docs/tree/f5a958d5/docs/shared/crds
- resources: [alaudafeaturegates.alauda.io, clusteralaudafeaturegates.alauda.io]
  class: inert
  why: They switch features of the platform on and off, and name no node or address of one cluster.
  source: https://github.com/alauda/acp-docs/tree/f5a958d5/docs/shared/crds

# Autoscalers: an idle standby would scale the primary's workloads down
- resources: [horizontalpodautoscalers.autoscaling]
  class: wait
  removable: true
  why: The standby's controller would set the replicas of a copied workload by the standby's own load.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/podautoscaler
- resources: [verticalpodautoscalers.autoscaling.k8s.io, verticalpodautoscalercheckpoints.autoscaling.k8s.io]
  class: wait
  removable: true
  why: The standby would size its pods, and replace the primary's recommendations, by its own usage.
  source: https://github.com/kubernetes/autoscaler/blob/019d633bf924/vertical-pod-autoscaler/pkg/apis/autoscaling.k8s.io/v1/types.go
- resources: [scaledobjects.keda.sh, scaledjobs.keda.sh]
  class: wait
  removable: true
  why: The standby's KEDA would scale copied workloads, and start Jobs for the same events as the primary's.
  source: https://github.com/kedacore/keda/tree/121e3b409fcb/controllers/keda
- resources: [watermarkpodautoscalers.datadoghq.com]
  class: wait
  removable: true
  why: The standby's controller would set the replicas of a copied workload by its own metrics.
  source: https://github.com/DataDog/watermarkpodautoscaler/blob/05119ca12e82/config/crd/bases/v1/datadoghq.com_watermarkpodautoscalers.yaml
- resources: [cronhorizontalpodautoscalers.autoscaling.alibabacloud.com]
  class: wait
  removable: true
  why: The standby's controller would set the replicas of a copied workload on its own schedule.
  source: https://github.com/AliyunContainerService/kubernetes-cronhpa-controller/blob/7e7ef2f21cce/config/crds/autoscaling.alibabacloud.com_cronhorizontalpodautoscalers.yaml

# Leader election locks in ConfigMaps and Endpoints
- lock-annotations: [control-plane.alpha.kubernetes.io/leader]
  why: Programs with an older client-go keep the holder of their lock in this annotation.
  source: https://github.com/kubernetes/kubernetes/blob/0138c8288042/staging/src/k8s.io/client-go/tools/leaderelection/resourcelock/interface.go
# Patroni removes `leader` when it steps down, and its objects SCOPE-sync and SCOPE-failover have that annotation too. Those and
# SCOPE-config (`initialize`, `config`, `history`) describe the database, and are synchronized.
# The annotation `initialize` holds the system ID of one database.
- lock-annotations: [ttl, renewTime]
  why: Patroni's leader renews these annotations, and in Endpoints also writes the address of its pod.
  source: https://github.com/patroni/patroni/blob/032d80dff1b1/patroni/dcs/kubernetes.py
- lock-annotations: [ttl, renew-time]
  why: The leader of a KubeBlocks component renews these annotations in the ConfigMap COMPONENT-leader.
  source: https://github.com/apecloud/kubeblocks/blob/039a2dc1563c/pkg/lorry/dcs/k8s.go

# Cloud controller managers, kube-vip and node agents
# A cloud controller manager also creates load balancers for copied Services. Karpenter and the Service locks of kube-vip are not
# listed, because they would act on the primary's machines and addresses.
- controllers: ["kube-system/cloud-controller-manager"]
  why: A new node of the standby accepts no workloads until this controller has initialized it.
  source: https://github.com/kubernetes/kubernetes/blob/v1.36.3/staging/src/k8s.io/cloud-provider/options/options.go
- controllers: ["*/plndr-cp-lock"]
  why: The leader announces the virtual IP of the standby's own API servers.
  source: https://github.com/kube-vip/kube-vip/blob/bee5cfe4a249/cmd/kube-vip.go
- controllers: ["*/kubelet-csr-approver"]
  why: It approves the serving certificates of the standby's own kubelets.
  source: https://github.com/postfinance/kubelet-csr-approver/blob/993754fb9c44/internal/cmd/cmd.go
- controllers: ["*/flatcar-linux-update-operator-lock"]
  why: It coordinates the reboots that update the standby's own nodes.
  source: https://github.com/flatcar/flatcar-linux-update-operator/blob/8dd83d71a7d4/pkg/operator/operator.go
- controllers: ["*/nfd-master.nfd.kubernetes.io"]
  why: It labels the standby's own nodes with their hardware, and drivers are scheduled by those labels.
  source: https://github.com/kubernetes-sigs/node-feature-discovery/blob/76e6cc8cc0d5/pkg/nfd-master/nfd-master.go
- controllers: ["*/53822513.nvidia.com"]
  why: NVIDIA's GPU operator installs the drivers and device plugins on the standby's own nodes.
  source: https://github.com/NVIDIA/gpu-operator/blob/a22dbf671f2e/cmd/gpu-operator/main.go
- run-namespaces: [reboot-coordinator]
  why: Flatcar's update operator lets the standby's own nodes reboot one at a time.
  source: https://github.com/flatcar/flatcar-linux-update-operator/blob/8dd83d71a7d4/examples/deploy/00-namespace.yaml
- run-namespaces: [node-feature-discovery]
  why: The standby's own nodes get their hardware labels from the master that runs here.
  source: https://github.com/kubernetes-sigs/node-feature-discovery/blob/03f1f75f34b2/deployment/overlays/default/kustomization.yaml
- run-namespaces: [gpu-operator]
  why: The standby's own nodes need their GPU drivers before workloads start there.
  source: https://nvidia.github.io/gpu-operator

# Calico
- resources: [ipamblocks.crd.projectcalico.org, blockaffinities.crd.projectcalico.org, ipamhandles.crd.projectcalico.org]
  class: local
  why: They record which node and pod of one cluster has which address, so a copy would replace the standby's own allocations.
  source: https://github.com/projectcalico/calico/blob/03bfd2d3bda4/charts/calico/templates/calico-node-rbac.yaml
- resources: [clusterinformations.crd.projectcalico.org]
  class: local
  why: Calico stores the unique ID of the cluster and the version that runs there in it.
  source: https://docs.tigera.io/calico/latest/reference/resources/clusterinformation
- resources: [caliconodestatuses.crd.projectcalico.org]
  class: local
  why: Each reports the BGP sessions and routes of one node.
  source: https://github.com/projectcalico/calico/blob/0311b8cb709c/libcalico-go/config/crd/crd.projectcalico.org_caliconodestatuses.yaml
- keys: [crd.projectcalico.org/ippools/default-ipv4-ippool, crd.projectcalico.org/ippools/default-ipv6-ippool]
  class: local
  why: Each cluster creates these pools for its own pod network, and a copy could change the address range under running pods.
  source: https://github.com/projectcalico/calico/blob/00b762d97047/node/pkg/lifecycle/startup/startup.go
- resources:
    - networkpolicies.crd.projectcalico.org
    - globalnetworkpolicies.crd.projectcalico.org
    - networksets.crd.projectcalico.org
    - globalnetworksets.crd.projectcalico.org
  class: inert
  why: The node agents only read these policies and address sets, and enforce them in their own cluster.
  source: https://github.com/projectcalico/calico/blob/03bfd2d3bda4/charts/calico/templates/calico-node-rbac.yaml
- run-namespaces: [calico-system]
  keeps-pods: true
  why: The agents on the standby's own nodes get their network configuration from Typha, which is a Deployment.
  source: https://github.com/tigera/operator/blob/007f622ac2cd/pkg/common/common.go
- run-namespaces: [calico-apiserver]
  keeps-pods: true
  why: It serves the API projectcalico.org/v3, through which the standby's own network is configured.
  source: https://github.com/projectcalico/calico/blob/v3.26.4/manifests/apiserver.yaml

# Tigera operator
- resources: [installations.operator.tigera.io]
  class: local
  why: It sets the pod network, platform and image registry of one cluster, so a copy would reconfigure the standby's network.
  source: https://github.com/tigera/operator/blob/00310c0e5617/api/v1/installation_types.go
- resources: [tigerastatuses.operator.tigera.io]
  class: local
  why: The operator reports the health of its own cluster's Calico components in them.
  source: https://github.com/tigera/operator/blob/2cd38bcb8a5b/pkg/crds/operator/operator.tigera.io_tigerastatuses.yaml
- controllers: ["tigera-operator/operator-lock"]
  why: The operator installs and maintains Calico on the standby's own nodes.
  source: https://github.com/tigera/operator/blob/40788b9b6bef/cmd/main.go
- run-namespaces: [tigera-operator]
  keeps-pods: true
  why: The standby's own pod network is installed and repaired from here.
  source: https://github.com/projectcalico/calico/blob/000a75b6b0da/manifests/tigera-operator.yaml

# Flannel
- run-namespaces: [kube-flannel]
  keeps-pods: true
  why: Only the agents that connect the standby's own pods run here.
  source: https://github.com/flannel-io/flannel/blob/cdf760595c23/Documentation/kube-flannel.yml

# Cilium
- resources: [ciliumidentities.cilium.io]
  class: local
  why: Each cluster numbers its security identities by itself, so a copy could give a number in use to other workloads.
  source: https://github.com/cilium/cilium/blob/18cde1cf406b/Documentation/internals/cilium_operator.rst
- resources: [ciliumnodes.cilium.io, ciliumendpoints.cilium.io]
  class: local
  why: They hold the addresses of one cluster's nodes and pods, and the operator deletes those whose node or pod is absent.
  source: https://github.com/cilium/cilium/blob/18cde1cf406b/Documentation/internals/cilium_operator.rst
- resources: [ciliumendpointslices.cilium.io]
  class: local
  why: The operator builds them from the pods of its own cluster, and the agents route by them.
  source: https://github.com/cilium/cilium/blob/3c28905e4025/Documentation/network/kubernetes/ciliumendpointslice.rst
- resources: [ciliumbgpnodeconfigs.cilium.io]
  class: local
  why: The operator generates these BGP settings for the nodes of its own cluster.
  source: https://github.com/cilium/cilium/blob/01ed01f0c881/install/kubernetes/cilium/templates/cilium-operator/clusterrole.yaml
- resources: [ciliuml2announcementpolicies.cilium.io]
  class: acts-outside
  why: Nodes of both clusters would answer ARP requests for the same Service addresses.
  source: https://github.com/cilium/cilium/blob/0e64331b9cda/Documentation/network/l2-announcements.rst
- resources: [ciliumnetworkpolicies.cilium.io, ciliumclusterwidenetworkpolicies.cilium.io]
  class: inert
  why: Each cluster enforces these policies only on its own pods and nodes.
  source: https://github.com/cilium/cilium/blob/18cde1cf406b/Documentation/internals/cilium_operator.rst
- controllers: ["*/cilium-operator-resource-lock"]
  why: The operator gives the standby's own nodes their pod addresses.
  source: https://github.com/cilium/cilium/blob/005ef51cc929/operator/cmd/root.go

# Kube-OVN
- resources:
    - vpc-nat-gateways.kubeovn.io
    - iptables-eips.kubeovn.io
    - iptables-fip-rules.kubeovn.io
    - iptables-dnat-rules.kubeovn.io
    - iptables-snat-rules.kubeovn.io
  class: acts-outside
  why: The gateways of both clusters would use the same addresses on the physical network.
  source: https://github.com/kubeovn/docs/blob/05d347307af9/docs/vpc/vpc.en.md
- resources: [switch-lb-rules.kubeovn.io]
  class: inert
  why: Each defines a load balancer address that exists only inside a virtual network of the cluster.
  source: https://github.com/kubeovn/docs/blob/05d347307af9/docs/vpc/vpc.en.md
- controllers: ["*/kube-ovn-controller"]
  why: The controller gives each of the standby's own pods its address and network port.
  source: https://github.com/kubeovn/kube-ovn/blob/1533681d7a6b/cmd/controller/controller.go

# Antrea
- resources: [antreaagentinfos.crd.antrea.io]
  class: local
  why: Each holds the heartbeat, pod subnets and CA of the agent on one node.
  source: https://github.com/antrea-io/antrea/blob/32ccd8d96768/build/charts/antrea/crds/antreaagentinfo.yaml
- resources: [antreacontrollerinfos.crd.antrea.io]
  class: local
  why: The controller of each cluster creates and updates this record about itself.
  source: https://github.com/antrea-io/antrea/blob/07ffe0e0e7ef/build/charts/antrea/templates/controller/clusterrole.yaml
- resources: [egresses.crd.antrea.io, externalippools.crd.antrea.io]
  class: acts-outside
  why: A node in each cluster would take the same egress address and announce it on the network.
  source: https://github.com/antrea-io/antrea/blob/02aac79c9972/docs/egress.md

# OVN-Kubernetes
- resources: [egressips.k8s.ovn.org]
  class: acts-outside
  why: Each cluster would assign the same external source address to one of its nodes.
  source: https://github.com/ovn-org/ovn-kubernetes/blob/484b1fe4461b/go-controller/pkg/crd/egressip/v1/types.go
- resources: [egressfirewalls.k8s.ovn.org]
  class: inert
  why: The rules only restrict outgoing traffic of the cluster's own pods.
  source: https://github.com/ovn-org/ovn-kubernetes/blob/192500eb0e37/docs/features/network-security-controls/egress-firewall.md
- controllers: ["*/ovn-kubernetes-master", "*/ovn-kubernetes-master-*"]
  why: These controllers assign subnets to the standby's own nodes, and connect its pods.
  source: https://github.com/ovn-org/ovn-kubernetes/blob/6c366bb49d6f/go-controller/cmd/ovnkube/ovnkube.go
- controllers: ["*/ovnkube-identity"]
  why: It approves the client certificates of the network agents on the standby's own nodes.
  source: https://github.com/ovn-org/ovn-kubernetes/blob/6c366bb49d6f/go-controller/cmd/ovnkube-identity/ovnkubeidentity.go
- run-namespaces: [ovn-kubernetes]
  keeps-pods: true
  why: The standby's own pods get no network without the OVN databases and controllers that run here.
  source: https://github.com/ovn-org/ovn-kubernetes/blob/026dcbb1dd35/dist/templates/ovn-setup.yaml.j2

# Coil
- controllers: ["kube-system/coil-ipam-leader"]
  why: The controller assigns address blocks to the standby's own nodes.
  source: https://github.com/cybozu-go/coil/blob/572041abb96a/v2/cmd/coil-ipam-controller/sub/run.go
- controllers: ["kube-system/coil-egress-leader"]
  why: The controller runs the standby's own NAT pods, and some releases serve their webhook only while they lead.
  source: https://github.com/cybozu-go/coil/blob/572041abb96a/v2/cmd/coil-egress-controller/sub/run.go

# Multus and Whereabouts
- resources: [ippools.whereabouts.cni.cncf.io, overlappingrangeipreservations.whereabouts.cni.cncf.io]
  class: local
  why: The plugin records the addresses of its own cluster's pods in them, so a copy would erase the standby's allocations.
  source: https://github.com/k8snetworkplumbingwg/whereabouts/blob/456904a7d88d/doc/crds/whereabouts.cni.cncf.io_ippools.yaml
- resources: [nodeslicepools.whereabouts.cni.cncf.io]
  class: local
  why: Each divides an address range among the nodes of one cluster.
  source: https://github.com/k8snetworkplumbingwg/whereabouts/blob/a2e731214fc2/doc/crds/whereabouts.cni.cncf.io_nodeslicepools.yaml
- resources: [network-attachment-definitions.k8s.cni.cncf.io]
  class: inert
  why: Each is a CNI configuration that takes effect only when a pod asks for that network.
  source: https://github.com/k8snetworkplumbingwg/multus-cni/blob/0029828181fd/deployments/multus-daemonset.yml
- controllers: ["*/whereabouts"]
  why: The plugin takes this lock to allocate an address, so a hold would keep the standby's pods from starting.
  source: https://github.com/k8snetworkplumbingwg/whereabouts/blob/3a262bd0cd87/pkg/storage/kubernetes/ipam.go

# MetalLB
- resources: [servicel2statuses.metallb.io, servicebgpstatuses.metallb.io]
  class: local
  why: They report which node of one cluster announces a Service.
  source: https://github.com/metallb/metallb/blob/3354af58bdb5/config/crd/bases/metallb.io_servicel2statuses.yaml
- resources: [configurationstates.metallb.io]
  class: local
  why: Each reports whether one controller or speaker accepted its configuration.
  source: https://github.com/metallb/metallb/blob/1a02394abd83/api/v1beta1/configurationstate_types.go
- resources: [ipaddresspools.metallb.io]
  class: inert
  why: A pool announces nothing by itself, and without it the controller would clear the addresses of the copied Services.
  source: https://github.com/metallb/metallb/blob/7938d3f89b8b/controller/service.go
- resources: [l2advertisements.metallb.io, bgpadvertisements.metallb.io]
  class: acts-outside
  why: Both clusters would announce the same load balancer addresses to the network or its routers.
  source: https://github.com/metallb/metallb/blob/00038331ee27/website/content/apis/_index.md
- resources: [bgppeers.metallb.io]
  class: acts-outside
  stays-live: A session carries no routes while the advertisements wait.
  why: The speakers of both clusters connect to the same routers.
  source: https://github.com/metallb/metallb/blob/7938d3f89b8b/speaker/bgp_controller.go
- resources: [bfdprofiles.metallb.io, communities.metallb.io]
  class: inert
  why: These timer settings and aliases do nothing until a peer or an advertisement refers to them.
  source: https://github.com/metallb/metallb/blob/00038331ee27/website/content/apis/_index.md
- run-namespaces: [metallb-system]
  why: The controller gives the standby's own Services their addresses.
  source: https://github.com/metallb/metallb/blob/7938d3f89b8b/config/native/kustomization.yaml

# Ingress controllers
# Traefik does not run, because it can order certificates for copied routes. Envoy Gateway deletes the Service of a Gateway that
# disappears, and Gateways wait. Istio's namespace often holds monitoring, and the credentials of other clusters.
- run-namespaces: [ingress-nginx]
  keeps-pods: true
  why: The standby's own services are reached through this proxy, which only answers the requests that it receives.
  source: https://github.com/kubernetes/ingress-nginx/blob/017fcdeb7e9d/deploy/static/provider/baremetal/deploy.yaml
- run-namespaces: [projectcontour]
  keeps-pods: true
  why: The standby's own services are reached through Envoy, which gets its routes from Contour.
  source: https://github.com/projectcontour/contour/blob/002720c894dd/examples/contour/03-contour.yaml

# CSI snapshots
- resources: [volumesnapshots.snapshot.storage.k8s.io, volumesnapshotcontents.snapshot.storage.k8s.io]
  class: wait
  why: The standby's driver could take a second snapshot, or delete the real one when a copy is deleted.
  source: https://github.com/kubernetes/website/blob/02c43d28cfcf/content/en/docs/concepts/storage/volume-snapshots.md
- resources: [volumegroupsnapshots.groupsnapshot.storage.k8s.io, volumegroupsnapshotcontents.groupsnapshot.storage.k8s.io]
  class: wait
  why: The standby's driver could take a second group snapshot, or delete the real one when a copy is deleted.
  source: https://github.com/kubernetes-csi/docs/blob/7ad793557eac/book/src/group-snapshot-restore-feature.md
- resources: [volumesnapshotclasses.snapshot.storage.k8s.io]
  class: inert
  why: A class only holds parameters for future snapshots.
  source: https://github.com/kubernetes/website/blob/02c43d28cfcf/content/en/docs/concepts/storage/volume-snapshots.md
- resources: [volumegroupsnapshotclasses.groupsnapshot.storage.k8s.io]
  class: inert
  why: A class only holds parameters for future group snapshots.
  source: https://github.com/kubernetes-csi/docs/blob/7ad793557eac/book/src/group-snapshot-restore-feature.md

# Longhorn
# With its setting orphan-resource-auto-deletion, which is off by default, Longhorn erases local data whose Replica waits. Its manager
# is a DaemonSet, so blocking the namespace would not prevent that.
- resources: [nodes.longhorn.io]
  class: local
  why: Each describes the disks and the health of one node.
  source: https://github.com/longhorn/longhorn-manager/blob/00eb71d37502/k8s/pkg/apis/longhorn/v1beta2/node.go
- resources: [instancemanagers.longhorn.io]
  class: local
  why: Each tracks the storage processes that run on one node.
  source: https://github.com/longhorn/longhorn-manager/blob/0600384178c9/k8s/pkg/apis/longhorn/v1beta2/instancemanager.go
- resources: [orphans.longhorn.io]
  class: local
  why: Each names leftover data or a leftover process on one node.
  source: https://github.com/longhorn/longhorn-manager/blob/0a03aa6b3ff8/k8s/pkg/apis/longhorn/v1beta2/orphan.go
- resources: [volumes.longhorn.io, engines.longhorn.io, replicas.longhorn.io, snapshots.longhorn.io]
  class: wait
  why: They represent real volume data, and the standby's manager would create engines and replicas of its own for a copy.
  source: https://github.com/longhorn/website/blob/0615703de098/content/docs/1.8.0/concepts.md
- resources: [backupvolumes.longhorn.io, backups.longhorn.io]
  class: wait
  why: They represent backups in a remote store, which the standby's manager could erase when a copy is deleted.
  source: https://github.com/longhorn/longhorn-manager/blob/01c34df18679/controller/backup_volume_controller.go
- resources: [recurringjobs.longhorn.io]
  class: acts-outside
  why: Both clusters would run the schedule, which can write backups and remove old ones.
  source: https://github.com/longhorn/longhorn-manager/blob/0c15a0866301/k8s/pkg/apis/longhorn/v1beta2/recurringjob.go
- controllers: ["*/longhorn-manager-upgrade-lock"]
  why: Each manager takes this lock when it starts, so a hold would leave the standby's own volumes without one.
  source: https://github.com/longhorn/longhorn-manager/blob/5ddaa369fa7e/upgrade/upgrade.go
- controllers: ["*/longhorn-manager-webhook-lock"]
  why: Each manager takes this lock to start its webhooks, and does not continue without it.
  source: https://github.com/longhorn/longhorn-manager/blob/5ddaa369fa7e/app/daemon.go
- run-namespaces: [longhorn-system]
  keeps-pods: true
  why: The standby's own volumes are served by the instance managers that run here.
  source: https://github.com/longhorn/longhorn/blob/005651f50f30/chart/README.md

# Rook
- resources: [cephclusters.ceph.rook.io]
  class: local
  why: It describes the disks and daemons of one cluster, and deleting it can erase those disks.
  source: https://github.com/rook/rook/blob/0792104d980e/Documentation/Storage-Configuration/ceph-teardown.md
- resources: [objectbucketclaims.objectbucket.io, objectbuckets.objectbucket.io]
  class: wait
  why: The standby's provisioner could create a second bucket, or delete the real one with its claim.
  source: https://github.com/rook/rook/blob/09a92ad3904d/Documentation/Storage-Configuration/Object-Storage-RGW/ceph-object-bucket-claim.md
- resources:
    - cephblockpools.ceph.rook.io
    - cephblockpoolradosnamespaces.ceph.rook.io
    - cephfilesystems.ceph.rook.io
    - cephfilesystemsubvolumegroups.ceph.rook.io
    - cephobjectstores.ceph.rook.io
  class: wait
  why: The standby's operator would create real Ceph storage for a copy, and could destroy data when the copy is deleted.
  source: https://github.com/rook/rook/blob/0792104d980e/Documentation/Storage-Configuration/ceph-teardown.md
- run-namespaces: [rook-ceph]
  keeps-pods: true
  why: The standby's own volumes are served by the Ceph daemons that run here, and the CephCluster is never copied.
  source: https://github.com/rook/rook/blob/0196001840a7/Documentation/Getting-Started/quickstart.md

# OpenEBS
# Its namespace does not run, because Mayastor's CSI controller deletes a volume for which it sees no PersistentVolume and no claim:
# https://github.com/openebs/mayastor-control-plane/blob/c02e0cb7798e/control-plane/csi-driver/src/bin/controller/pvwatcher.rs
- resources: [lvmnodes.local.openebs.io]
  class: local
  why: Each lists the LVM volume groups of one node.
  source: https://github.com/openebs/lvm-localpv/blob/5033680657fe/deploy/yamls/lvmnode-crd.yaml
- resources: [zfsnodes.zfs.openebs.io]
  class: local
  why: Each lists the ZFS pools of one node.
  source: https://github.com/openebs/zfs-localpv/blob/3cf3f4b7d366/deploy/yamls/zfsnode-crd.yaml
- resources: [lvmvolumes.local.openebs.io, lvmsnapshots.local.openebs.io]
  class: wait
  why: Each represents a real LVM volume or snapshot, which the agent on a node of the same name would create or destroy.
  source: https://github.com/openebs/lvm-localpv/blob/15a2c7c296a4/pkg/mgmt/volume/volume.go
- resources: [zfsvolumes.zfs.openebs.io, zfssnapshots.zfs.openebs.io]
  class: wait
  why: Each represents a real ZFS volume or snapshot, which the agent on a node of the same name would create or destroy.
  source: https://github.com/openebs/zfs-localpv/blob/472fd603acac/pkg/mgmt/volume/volume.go

# TopoLVM
- resources: [logicalvolumes.topolvm.io, logicalvolumes.topolvm.cybozu.com]
  class: wait
  why: Each represents a real LVM volume, which the agent on a node of the same name would create or destroy.
  source: https://github.com/topolvm/topolvm/blob/0bd0dc42ea56/docs/logical-volume-crd.md
- run-namespaces: [topolvm-system]
  why: The controller and its webhooks provide volumes on the standby's own nodes.
  source: https://github.com/topolvm/topolvm/blob/2275580292a4/docs/getting-started.md

# Local Path Provisioner
- run-namespaces: [local-path-storage]
  why: The provisioner and its helper pods create directories on the standby's own nodes.
  source: https://github.com/rancher/local-path-provisioner/blob/01eaa8c41a31/deploy/local-path-storage.yaml

# Trident
- resources: [tridentnodes.trident.netapp.io, tridentversions.trident.netapp.io]
  class: local
  why: They hold the iSCSI names and addresses of one cluster's nodes, and the Trident version installed there.
  source: https://github.com/NetApp/trident/blob/15e47e490426/persistent_store/crd/apis/netapp/v1/types.go
- resources: [tridentvolumes.trident.netapp.io, tridentsnapshots.trident.netapp.io, tridenttransactions.trident.netapp.io]
  class: wait
  why: They name real volumes and snapshots on the storage system, or unfinished operations on them.
  source: https://github.com/NetApp/trident/blob/15e47e490426/persistent_store/crd/apis/netapp/v1/types.go
- resources: [tridentbackends.trident.netapp.io, tridentbackendconfigs.trident.netapp.io]
  class: wait
  why: They connect Trident to a real storage system, and the waiting volumes refer to their backend by its UUID.
  source: https://github.com/NetApp/trident/blob/15e47e490426/persistent_store/crd/apis/netapp/v1/types.go

# vSphere CSI
# Its namespace does not run, because its full sync can unregister the volumes for which it sees no PersistentVolume:
# https://github.com/kubernetes-sigs/vsphere-csi-driver/pull/4036
- resources: [csinodetopologies.cns.vmware.com]
  class: local
  why: Each holds the topology labels of the virtual machine of one node.
  source: https://github.com/kubernetes-sigs/vsphere-csi-driver/blob/44c3b96ac8e1/pkg/internalapis/csinodetopology/config/cns.vmware.com_csinodetopologies.yaml
- resources: [cnsvolumeinfoes.cns.vmware.com]
  class: wait
  why: Each holds the ID and the vCenter of a real volume, so it becomes live together with its PersistentVolume.
  source: https://github.com/kubernetes-sigs/vsphere-csi-driver/blob/1bd8eb3200dc/pkg/internalapis/cnsvolumeinfo/config/cns.vmware.com_cnsvolumeinfoes.yaml
- resources: [cnsvolumeoperationrequests.cns.vmware.com]
  class: wait
  why: Each holds a vCenter task and the ID of the real volume or snapshot that it created.
  source: https://github.com/kubernetes-sigs/vsphere-csi-driver/blob/2615557d83fd/pkg/internalapis/cnsvolumeoperationrequest/config/cns.vmware.com_cnsvolumeoperationrequests.yaml

# k3s and RKE2
- resources: [etcdsnapshotfiles.k3s.cattle.io]
  class: local
  why: Each names a snapshot of one cluster's own etcd and the node that took it.
  source: https://github.com/k3s-io/api/blob/a2915a95a259/k3s.cattle.io/v1/types.go
- resources: [addons.k3s.cattle.io]
  class: local
  why: Each tracks a manifest file on the disks of one cluster's servers.
  source: https://github.com/k3s-io/api/blob/a2915a95a259/k3s.cattle.io/v1/types.go
- resources: [plans.upgrade.cattle.io]
  class: local
  why: A copied plan would drain and upgrade the standby's nodes at the same time as the primary's.
  source: https://github.com/rancher/system-upgrade-controller/blob/032b131d8e09/README.md
- controllers: ["kube-system/k3s", "kube-system/k3s-etcd"]
  why: These controllers manage the standby's own nodes, etcd members and packaged components.
  source: https://github.com/k3s-io/k3s/issues/10231
- controllers: ["kube-system/k3s-cloud-controller-manager"]
  why: It initializes the standby's own nodes.
  source: https://github.com/k3s-io/k3s/issues/8956
- controllers: ["kube-system/rke2", "kube-system/rke2-etcd", "kube-system/rke2-cloud-controller-manager"]
  why: These controllers manage the standby's own nodes, etcd members and packaged components.
  source: https://github.com/rancher/rke2/issues/5866
- controllers: ["*/system-upgrade-controller"]
  why: It upgrades the standby's own nodes, by Plans that are never copied.
  source: https://github.com/rancher/system-upgrade-controller/blob/d357e2302999/manifests/system-upgrade-controller.yaml
- run-namespaces: [system-upgrade]
  why: The controller and its Jobs upgrade the standby's own nodes.
  source: https://github.com/rancher/system-upgrade-controller/blob/032b131d8e09/manifests/system-upgrade-controller.yaml

# k0s
- resources: [controlnodes.autopilot.k0sproject.io, etcdmembers.etcd.k0sproject.io]
  class: local
  unhashed: true
  why: Each stands for a controller or an etcd member of one cluster, and can make it update or leave.
  source: https://github.com/k0sproject/k0s/tree/794864cf9625/static/_crds
- resources: [plans.autopilot.k0sproject.io, updateconfigs.autopilot.k0sproject.io]
  class: local
  unhashed: true
  why: A copy would update the standby's nodes by the primary's plan.
  source: https://github.com/k0sproject/k0s/tree/794864cf9625/static/_crds/autopilot
- keys:
    - namespaces/k0s-autopilot
    - "*/k0s-autopilot/**"
    - "*/*/k0s-autopilot/**"
  class: local
  unhashed: true
  why: The controllers that update this cluster's nodes elect their leader here.
  source: https://github.com/k0sproject/k0s/blob/794864cf9625/pkg/autopilot/controller/root_controller.go
- keys:
    - namespaces/k0s-system
    - "*/k0s-system/**"
    - "*/*/k0s-system/**"
  class: local
  unhashed: true
  why: k0s collects the metrics of this cluster's control plane here.
  source: https://github.com/k0sproject/k0s/blob/794864cf9625/pkg/component/controller/metrics.go

# Talos
- resources: [serviceaccounts.talos.dev]
  class: acts-outside
  why: The standby would issue credentials for its own machines, and overwrite the copied Secret with them.
  source: https://github.com/siderolabs/talos/blob/c63093375d6b/internal/app/machined/pkg/controllers/kubeaccess/serviceaccount/crd_controller.go

# kOps
- resources: [hosts.kops.k8s.io]
  class: local
  unhashed: true
  why: Each has the key with which a machine may join one cluster.
  source: https://github.com/kubernetes/kops/blob/0963d73cc5f7/k8s/crds/kops.k8s.io_hosts.yaml

# Kubespray
- keys: [crd.projectcalico.org/ippools/default-pool, crd.projectcalico.org/ippools/default-pool-ipv6]
  class: local
  unhashed: true
  why: Kubespray creates these pools for the pod network of each cluster.
  source: https://github.com/kubernetes-sigs/kubespray/blob/bd87c7f3fee8/roles/network_plugin/calico/tasks/install.yml

# KubeKey
- keys:
    - namespaces/kubekey-system
    - "*/kubekey-system/**"
    - "*/*/kubekey-system/**"
  class: local
  unhashed: true
  why: KubeKey stores the kubeconfig of this cluster here.
  source: https://github.com/kubesphere/kubekey/blob/v3.1.10/cmd/kk/pkg/kubernetes/tasks.go
- resources: ["*.kubekey.kubesphere.io"]
  class: acts-outside
  why: Both clusters would run the same playbooks on the hosts of an inventory.
  source: https://github.com/kubesphere/kubekey/tree/e85c16d422b5/config/kubekey/crds

# Kubermatic's machine-controller, as in KubeOne
- resources: [machines.cluster.k8s.io, machinesets.cluster.k8s.io, machinedeployments.cluster.k8s.io]
  class: local
  unhashed: true
  why: They are the workers of the cluster that stores them.
  source: https://github.com/kubermatic/machine-controller/blob/9ac0070d8ff3/examples/machine-controller.yaml
- keys:
    - namespaces/cloud-init-settings
    - "*/cloud-init-settings/**"
    - "*/*/cloud-init-settings/**"
  class: local
  unhashed: true
  why: New workers read from here how to join this cluster.
  source: https://github.com/kubermatic/machine-controller/blob/9ac0070d8ff3/sdk/bootstrap/types.go

# EKS Anywhere
- resources: ["*.anywhere.eks.amazonaws.com"]
  class: local
  unhashed: true
  why: They describe the machines, networks and upgrades of this cluster, and of the clusters that it has created.
  source: https://github.com/aws/eks-anywhere/tree/14e8dee3567d/config/crd/bases
- keys:
    - namespaces/eksa-system
    - "*/eksa-system/**"
    - "*/*/eksa-system/**"
  class: local
  unhashed: true
  why: The Cluster API objects of this cluster's own machines are here.
  source: https://github.com/aws/eks-anywhere/blob/14e8dee3567d/docs/content/en/docs/clustermgmt/cluster-backup-restore/restore-cluster.md

# Deckhouse
- resources:
    - instances.deckhouse.io
    - nodegroups.deckhouse.io
    - nodegroupconfigurations.deckhouse.io
    - nodegroupoperations.deckhouse.io
    - nodeoperations.deckhouse.io
    - nodeusers.deckhouse.io
    - sshcredentials.deckhouse.io
    - staticinstances.deckhouse.io
    - nodeconfigs.internal.deckhouse.io
    - nodebootstrapconfigs.bootstrap.deckhouse.io
    - fencingfailednodestates.node-manager.deckhouse.io
  class: local
  unhashed: true
  why: They describe, configure and restart the machines of one cluster.
  source: https://github.com/deckhouse/deckhouse/tree/55fc594b3386/modules/040-node-manager/crds
- keys: [deckhouse.io/*instanceclasses/**]
  class: local
  unhashed: true
  why: A copy would replace the standby's machines with those of the primary's cloud.
  source: https://github.com/deckhouse/deckhouse/tree/55fc594b3386/modules/030-cloud-provider-yandex/crds
- resources: ["*.control-plane.deckhouse.io"]
  class: local
  unhashed: true
  why: They describe and change the control plane nodes of one cluster.
  source: https://github.com/deckhouse/deckhouse/tree/55fc594b3386/modules/040-control-plane-manager/crds
- resources:
    - deckhousereleases.deckhouse.io
    - moduleconfigs.deckhouse.io
    - modulereleases.deckhouse.io
    - cnimigrations.network.deckhouse.io
    - cninodemigrations.network.deckhouse.io
  class: local
  unhashed: true
  why: A copy would upgrade the standby, or change its network.
  source: https://github.com/deckhouse/deckhouse/tree/55fc594b3386/deckhouse-controller/crds
- keys:
    - namespaces/d8-system
    - "*/d8-system/**"
    - "*/*/d8-system/**"
    - namespaces/d8-cloud-instance-manager
    - "*/d8-cloud-instance-manager/**"
    - "*/*/d8-cloud-instance-manager/**"
    - namespaces/d8-cloud-provider-*
    - "*/d8-cloud-provider-*/**"
    - "*/*/d8-cloud-provider-*/**"
    - namespaces/d8-cni-*
    - "*/d8-cni-*/**"
    - "*/*/d8-cni-*/**"
  class: local
  unhashed: true
  why: Deckhouse manages this cluster's own machines and network from here.
  source: https://github.com/deckhouse/deckhouse/tree/55fc594b3386/modules

# Gardener's machine-controller-manager
# A shoot's own objects are in kube-system, and its machines are in the seed.
- resources: ["*.machine.sapcloud.io"]
  class: acts-outside
  why: The controllers of both clusters would create and delete the same machines.
  source: https://github.com/deckhouse/deckhouse/blob/55fc594b3386/modules/040-node-manager/crds/mcm.yaml

# OpenShift
- keys: [oauth/clients/console]
  class: local
  why: Each cluster's console operator writes its own secret and redirect address into this OAuthClient.
  source: https://github.com/openshift/console-operator/blob/0e3aba99d592/pkg/console/subresource/oauthclient/oauthclient.go
- keys: [oauth/clients/openshift-browser-client, oauth/clients/openshift-challenging-client, oauth/clients/openshift-cli-client]
  class: local
  why: Each cluster's authentication operator creates these OAuthClients and restores its own settings in them.
  source: https://github.com/openshift/cluster-authentication-operator/blob/03fc95d58c58/pkg/controllers/oauthclientscontroller/oauthclientscontroller.go
- keys: [rangeallocations/scc-uid]
  class: local
  why: Each cluster rebuilds this bitmap of allocated user IDs from its own namespaces.
  source: https://github.com/openshift/cluster-policy-controller/blob/0dd6d54c963e/pkg/security/controller/namespace_scc_allocation_controller.go
- resources: [cloudprivateipconfigs.cloud.network.openshift.io]
  class: local
  why: The network plugin creates each one to attach a cloud address to a node of its own cluster.
  source: https://github.com/openshift/api/blob/1e4a736bff57/cloudnetwork/v1/types.go
- resources: [builds, buildconfigs]
  class: acts-outside
  why: Both clusters could run a build and push its image to the same registry.
  source: https://github.com/openshift/api/blob/1fb0c501a0cf/build/v1/generated.proto
- kinds: [Route.route.openshift.io]
  own-protobuf-fields: [[3]]
  why: The routers of each cluster write the status.
  source: https://github.com/openshift/api/blob/45c66d37d93e/route/v1/generated.proto
- kinds: [DeploymentConfig.apps.openshift.io]
  own-protobuf-fields: [[3]]
  why: Each cluster's controller counts its own pods in the status.
  source: https://github.com/openshift/api/blob/2c611ba5d6d8/apps/v1/generated.proto
- kinds: [Build.build.openshift.io, BuildConfig.build.openshift.io]
  own-protobuf-fields: [[3]]
  why: Each cluster writes the progress and the number of its builds into the status.
  source: https://github.com/openshift/api/blob/1fb0c501a0cf/build/v1/generated.proto
- kinds: [ImageStream.image.openshift.io]
  own-protobuf-fields: [[3]]
  why: Each cluster records the images that it imports in the status.
  source: https://github.com/openshift/api/blob/107168faa196/image/v1/types.go

# Operator Lifecycle Manager
- resources: [operators.operators.coreos.com]
  class: local
  why: It has an empty spec and only lists the components of an operator in one cluster.
  source: https://github.com/operator-framework/api/blob/0389ef78fe27/pkg/operators/v1/operator_types.go
- resources: [catalogsources.operators.coreos.com, operatorgroups.operators.coreos.com]
  class: inert
  why: They offer a catalog and select namespaces inside the cluster, and install no operator by themselves.
  source: https://github.com/operator-framework/operator-lifecycle-manager/blob/086134119d57/doc/design/architecture.md
- resources: [subscriptions.operators.coreos.com, installplans.operators.coreos.com, clusterserviceversions.operators.coreos.com]
  class: inert
  why: They install an operator inside the cluster, which its copied resources need, and whose Lease is held like any other.
  source: https://github.com/operator-framework/operator-lifecycle-manager/blob/086134119d57/doc/design/architecture.md

# Rancher
# Rancher's server and Fleet's controller use the namespaces of their agents, so only the agents' objects are local.
- keys:
    - deployments/cattle-system/cattle-cluster-agent
    - daemonsets/cattle-system/cattle-node-agent*
    - serviceaccounts/cattle-system/cattle
    - namespaces/cattle-impersonation-system
    - "*/cattle-impersonation-system/**"
    - "*/*/cattle-impersonation-system/**"
  class: local
  unhashed: true
  why: A copy of Rancher's agent would register the standby as the primary.
  source: https://github.com/rancher/rancher/blob/ec9ac6a3fe68/pkg/agent/clean/cluster.go
- keys: [secrets/cattle-system/cattle-credentials-*, secrets/cattle-system/stv-aggregation]
  class: local
  unhashed: true
  why: Rancher knows a cluster by the token in these Secrets.
  source: https://github.com/rancher/rancher/blob/ec9ac6a3fe68/pkg/agent/clean/credentials.go
- keys: [clusterroles/cattle-admin, clusterrolebindings/cattle-admin-binding]
  class: local
  unhashed: true
  why: Each cluster's registration gives its own agent these permissions.
  source: https://github.com/rancher/rancher/blob/ec9ac6a3fe68/pkg/systemtemplate/template.go
- keys: [clusterroles/cattle-impersonation-*, clusterrolebindings/cattle-impersonation-*]
  class: local
  unhashed: true
  why: Rancher creates them in each cluster, for the accounts in cattle-impersonation-system.
  source: https://github.com/rancher/rancher/blob/ec9ac6a3fe68/pkg/impersonation/impersonation.go
- keys: [mutatingwebhookconfigurations/rancher.cattle.io, validatingwebhookconfigurations/rancher.cattle.io]
  class: local
  unhashed: true
  why: Each cluster's webhook in cattle-system has its own CA, so a copy would make the API server refuse writes.
  source: https://github.com/rancher/rancher/blob/ec9ac6a3fe68/pkg/controllers/management/usercontrollers/controller.go
- kinds: [CronJob, DaemonSet, Deployment, Ingress, Job, ReplicaSet, ReplicationController, Service, StatefulSet]
  own-fields: [/metadata/annotations/field.cattle.io~1publicEndpoints]
  why: The agent of each cluster writes the addresses of its own nodes and load balancers.
  source: https://github.com/rancher/rancher/tree/ec9ac6a3fe68/pkg/controllers/managementagent/endpoints
- kinds: [Namespace]
  own-fields: [/metadata/annotations/cattle.io~1status]
  why: Rancher records its progress in each cluster's namespace, with the time.
  source: https://github.com/rancher/rancher/blob/ec9ac6a3fe68/pkg/namespace/namespace_utils.go
- keys: [management.cattle.io/nodes/local/*]
  class: local
  why: The nodes of the cluster named local are the machines that this Rancher itself runs on.
  source: https://github.com/rancher/rancher/blob/04af4cb8d30e/pkg/apis/management.cattle.io/v3/machine_types.go
- resources: [clusters.management.cattle.io, nodes.management.cattle.io, nodepools.management.cattle.io]
  class: acts-outside
  why: Both Rancher servers would provision, drain and remove the nodes of downstream clusters.
  source: https://github.com/rancher/rancher/blob/04af4cb8d30e/pkg/apis/management.cattle.io/v3/machine_types.go
- resources: [clusters.provisioning.cattle.io, "*.rke.cattle.io", "*.rke-machine.cattle.io"]
  class: acts-outside
  why: Both Rancher servers would create machines, and upgrade or restore downstream clusters.
  source: https://github.com/rancher/rancher/blob/00914879d3f1/pkg/apis/provisioning.cattle.io/v1/cluster_types.go
- resources: ["*.eks.cattle.io", "*.aks.cattle.io", "*.gke.cattle.io"]
  class: acts-outside
  why: The operators of both clusters would create and change the same hosted cluster in the cloud.
  source: https://github.com/rancher/eks-operator/blob/1748db144269/README.md
- resources: [backups.resources.cattle.io]
  class: acts-outside
  why: Both clusters would write backups to the same storage location.
  source: https://github.com/rancher/backup-restore-operator/blob/0fc349a69a51/README.md
- resources: [restores.resources.cattle.io]
  class: local
  why: Each is a one-time request to restore one cluster, and the standby's operator would run a copy too.
  source: https://github.com/rancher/backup-restore-operator/blob/0fc349a69a51/README.md
- resources: [resourcesets.resources.cattle.io]
  class: inert
  why: Each only lists what a backup contains.
  source: https://github.com/rancher/backup-restore-operator/blob/0fc349a69a51/README.md

# Fleet
- keys:
    - configmaps/cattle-fleet-system/fleet-agent
    - deployments/cattle-fleet-system/fleet-agent
    - serviceaccounts/cattle-fleet-system/fleet-agent
    - statefulsets/cattle-fleet-system/fleet-agent
  class: local
  unhashed: true
  why: A copy of Fleet's agent would deploy the primary's bundles and report as the primary.
  source: https://github.com/rancher/fleet/blob/2a05de5c66c4/internal/cmd/agent/register/register.go
- keys: [secrets/cattle-fleet-system/fleet-agent, secrets/cattle-fleet-system/fleet-agent-bootstrap]
  class: local
  unhashed: true
  why: Fleet knows a cluster by the credentials in these Secrets.
  source: https://github.com/rancher/fleet/blob/2a05de5c66c4/internal/cmd/agent/register/register.go
- keys:
    - clusterroles/cattle-fleet-system-fleet-agent-role
    - clusterrolebindings/cattle-fleet-system-fleet-agent-role-binding
  class: local
  unhashed: true
  why: They are part of the installation of each cluster's own agent.
  source: https://github.com/rancher/fleet/blob/2a05de5c66c4/internal/cmd/controller/agentmanagement/agent/manifest.go
- resources: [clusters.fleet.cattle.io]
  class: acts-outside
  why: With the cluster's kubeconfig, the standby's Fleet can redeploy the downstream agent and point it at the standby.
  source: https://github.com/rancher/fleet/blob/0aa558b3aa0a/pkg/apis/fleet.cattle.io/v1alpha1/cluster_types.go
- resources: [gitrepos.fleet.cattle.io, bundles.fleet.cattle.io, bundledeployments.fleet.cattle.io]
  class: acts-outside
  why: Each Fleet manager deploys them to every cluster whose agent connects to it.
  source: https://github.com/rancher/fleet-docs/blob/34d908e29b03/docs/concepts.md

# Cluster API
- kinds: [ExtensionConfig.runtime.cluster.x-k8s.io]
  own-fields: [/spec/clientConfig/caBundle]
  why: Each cluster's controller can inject this CA from a Secret.
  source: https://github.com/kubernetes-sigs/cluster-api/blob/016c8500ff73/exp/runtime/internal/controllers/extensionconfig_controller.go
- resources: ["*.ipam.cluster.x-k8s.io"]
  class: acts-outside
  why: The providers of both clusters would allocate and release the addresses of real machines.
  source: https://github.com/kubernetes-sigs/cluster-api/blob/49038cd6a380/docs/book/src/developer/providers/contracts/ipam.md
- resources: ["*.addons.cluster.x-k8s.io"]
  class: acts-outside
  why: Both management clusters would apply these add-ons to the workload clusters.
  source: https://github.com/kubernetes-sigs/cluster-api/blob/4860222a821b/docs/book/src/tasks/experimental-features/cluster-resource-set.md
- resources: ["*.cluster.x-k8s.io"]
  class: acts-outside
  why: The core, bootstrap, control plane and infrastructure providers of both clusters would create, join and delete real machines.
  source: https://github.com/kubernetes-sigs/cluster-api/blob/011ed380b5a1/docs/book/src/user/concepts.md

# KubeVirt
- resources: [virtualmachineinstances.kubevirt.io, virtualmachineinstancemigrations.kubevirt.io]
  class: local
  unhashed: true
  why: Like a Pod, an instance runs on a node of one cluster. Each cluster starts its own for a VirtualMachine.
  source: https://github.com/kubevirt/kubevirt-velero-plugin/pull/1
- resources: [virtualmachines.kubevirt.io, virtualmachineinstancereplicasets.kubevirt.io, "*.pool.kubevirt.io"]
  class: acts-outside
  why: The controller runs in an excluded namespace, and would start a second instance of each machine.
  source: https://github.com/kubevirt/kubevirt/blob/6676edd14ff4/pkg/virt-controller/watch/vm/vm.go
- resources: ["*.backup.kubevirt.io", "*.clone.kubevirt.io", "*.export.kubevirt.io", "*.snapshot.kubevirt.io"]
  class: acts-outside
  why: The standby would snapshot, restore, clone or export the disks of machines that wait.
  source: https://github.com/kubevirt/kubevirt/tree/6676edd14ff4/staging/src/kubevirt.io/api
- resources: [datavolumes.cdi.kubevirt.io, dataimportcrons.cdi.kubevirt.io]
  class: acts-outside
  why: The standby would import the disks again into volumes of its own, and delete older imports.
  source: https://github.com/kubevirt/containerized-data-importer/blob/083836027991/doc/os-image-poll-and-update.md

# Karpenter
- resources: [nodeclaims.karpenter.sh]
  class: local
  why: Each stands for a machine of one cluster, and Karpenter terminates a machine whose NodeClaim is removed or replaced.
  source: https://github.com/aws/karpenter-provider-aws/blob/0f0a6df3e26a/pkg/controllers/nodeclaim/garbagecollection/controller.go

# Crossplane
- resources: [usages.apiextensions.crossplane.io, "*.protection.crossplane.io"]
  class: acts-outside
  why: With replayDeletion, the end of a Usage deletes the resource that it has protected.
  source: https://github.com/crossplane/crossplane/blob/1864c0124c39/cluster/crds/protection.crossplane.io_usages.yaml
- resources: ["*.apiextensions.crossplane.io"]
  class: inert
  why: Definitions and Compositions create no cloud resource until a composite resource uses them.
  source: https://github.com/crossplane/docs/blob/01e3f3ce3759/content/master/whats-new/_index.md
- resources: ["*.pkg.crossplane.io"]
  class: inert
  why: A package installs CRDs and a Deployment inside the cluster, and those would have to wait with it.
  source: https://github.com/crossplane/docs/blob/5eec23306fa0/content/master/packages/providers.md
- resources: ["*.ops.crossplane.io"]
  class: acts-outside
  why: Both clusters would run the functions of an operation, such as a database backup or an upgrade.
  source: https://github.com/crossplane/docs/blob/0314e647e03f/content/master/operations/operation.md
- resources: ["*.upbound.io"]
  class: acts-outside
  why: The providers of both clusters would create, change and delete the same cloud resources.
  source: https://github.com/crossplane/docs/blob/005db477b6ef/content/master/concepts/managed-resources.md
- resources: ["*.crossplane.io"]
  class: acts-outside
  why: The other groups belong to providers, which would manage the same cloud resources, manifests and releases from both clusters.
  source: https://github.com/crossplane-contrib/provider-helm/tree/4854188ddc0f/package/crds

# Argo CD
- resources: [applications.argoproj.io]
  class: acts-outside
  why: Both instances would deploy to the destination cluster, and delete its resources in a cascading deletion.
  source: https://github.com/argoproj/argo-cd/blob/017621727155/docs/operator-manual/declarative-setup.md
- resources: [applicationsets.argoproj.io]
  class: acts-outside
  why: The standby's controller would create and delete Applications of its own, which deploy to other clusters.
  source: https://github.com/argoproj/argo-cd/blob/265307da1cbc/docs/operator-manual/applicationset/Argo-CD-Integration.md
- resources: [appprojects.argoproj.io]
  class: inert
  why: A project only limits the sources, destinations and users of Applications.
  source: https://github.com/argoproj/argo-cd/blob/017621727155/docs/operator-manual/declarative-setup.md

# Flux
- resources: [kustomizations.kustomize.toolkit.fluxcd.io]
  class: acts-outside
  why: With spec.kubeConfig, both clusters would apply and prune objects in the same remote cluster.
  source: https://github.com/fluxcd/kustomize-controller/blob/02e1e732b855/api/v1/kustomization_types.go
- resources: [helmreleases.helm.toolkit.fluxcd.io]
  class: acts-outside
  why: With spec.kubeConfig, both clusters would upgrade and roll back the same release in a remote cluster.
  source: https://github.com/fluxcd/helm-controller/blob/00785fbfa3cb/api/v2/helmrelease_types.go
- resources: [imageupdateautomations.image.toolkit.fluxcd.io]
  class: acts-outside
  why: Both clusters would commit image updates to the same Git repository.
  source: https://github.com/fluxcd/image-automation-controller/blob/041a33e928fc/README.md
- resources: [imagepolicies.image.toolkit.fluxcd.io]
  class: inert
  why: It only reflects image metadata that was read from a registry.
  source: https://github.com/fluxcd/image-automation-controller/blob/041a33e928fc/README.md
- resources: [alerts.notification.toolkit.fluxcd.io, providers.notification.toolkit.fluxcd.io]
  class: acts-outside
  why: Both clusters would send their events to the same external service.
  source: https://github.com/fluxcd/notification-controller/blob/78f5509fe7fd/docs/spec/v1beta3/alerts.md
- resources: ["*.source.toolkit.fluxcd.io"]
  class: inert
  why: A source only downloads content and serves it inside its own cluster.
  source: https://github.com/fluxcd/source-controller/blob/0a7f66b0e318/README.md

# Velero
- resources: [serverstatusrequests.velero.io]
  class: local
  why: Each asks the Velero server of one cluster for its version and plugins, and then expires.
  source: https://github.com/vmware-tanzu/velero/blob/08f1a159b303/pkg/controller/server_status_request_controller.go
- resources: [downloadrequests.velero.io]
  class: local
  why: Each asks the Velero server of one cluster for a download link that expires within minutes.
  source: https://github.com/vmware-tanzu/velero/blob/0045bb057d65/pkg/controller/download_request_controller.go
- resources: ["*.velero.io"]
  class: acts-outside
  why: Both servers would run backups and restores, and delete expired backups and snapshots from the same storage.
  source: https://github.com/vmware-tanzu/velero/blob/183ead3944d5/site/content/docs/main/how-velero-works.md

# Open Cluster Management
- keys:
    - namespaces/open-cluster-management-agent*
    - "*/open-cluster-management-agent*/**"
    - "*/*/open-cluster-management-agent*/**"
  class: local
  unhashed: true
  why: The agents run here, with the certificates by which the hub knows this cluster.
  source: https://github.com/open-cluster-management-io/ocm/blob/1202d27fb4d4/pkg/operator/helpers/queuekey.go
- keys: [operator.open-cluster-management.io/klusterlets/klusterlet]
  class: local
  unhashed: true
  why: It has the name under which this cluster registers. The Klusterlets of hosted agents have other names.
  source: https://github.com/open-cluster-management-io/ocm/blob/1202d27fb4d4/deploy/klusterlet/chart/klusterlet/templates/_helpers.tpl
- keys:
    - "clusterroles/open-cluster-management:klusterlet-registration:*"
    - "clusterroles/open-cluster-management:klusterlet-work:*"
    - "clusterroles/open-cluster-management:management:klusterlet-registration:*"
    - "clusterrolebindings/open-cluster-management:klusterlet-registration:*"
    - "clusterrolebindings/open-cluster-management:klusterlet-work:*"
    - "clusterrolebindings/open-cluster-management:management:klusterlet-registration:*"
  class: local
  unhashed: true
  why: Each cluster's operator maintains these permissions for its own agents.
  source: https://github.com/open-cluster-management-io/ocm/tree/1202d27fb4d4/manifests/klusterlet
- resources: [clusterproperties.about.k8s.io]
  class: local
  unhashed: true
  why: They state facts about the cluster that stores them, such as its unique ID.
  source: https://github.com/open-cluster-management-io/ocm/blob/1202d27fb4d4/manifests/klusterlet/managed/clusterproperties.crd.yaml
- controllers: ["*/managed-cluster-lease"]
  why: This Lease is a heartbeat, so a renewed hold would make a silent managed cluster look alive.
  source: https://github.com/open-cluster-management-io/ocm/blob/33310619d903/pkg/registration/hub/lease/controller.go
- resources: [appliedmanifestworks.work.open-cluster-management.io]
  class: local
  why: The agent records in them what it applied to its own cluster, and deleting one removes those objects.
  source: https://github.com/open-cluster-management-io/api/blob/1f0d454eb388/work/v1/0000_01_work.open-cluster-management.io_appliedmanifestworks.crd.yaml
- resources: [clusterclaims.cluster.open-cluster-management.io]
  class: local
  why: They state facts about the cluster that stores them, such as its unique ID.
  source: https://github.com/open-cluster-management-io/api/blob/a9fb77778ccd/cluster/v1alpha1/0000_02_clusters.open-cluster-management.io_clusterclaims.crd.yaml
- resources: [klusterlets.operator.open-cluster-management.io]
  class: acts-outside
  why: The standby would run a second agent that registers with the hub under the same cluster name.
  source: https://github.com/open-cluster-management-io/api/blob/020352acb8eb/operator/v1/types_klusterlet.go
- resources: [managedclusters.cluster.open-cluster-management.io]
  class: acts-outside
  why: With Red Hat's import controller, a second hub can import a managed cluster that it sees as unavailable.
  source: https://github.com/stolostron/cluster-backup-operator/blob/019f06e45fb0/README.md
- resources: [manifestworks.work.open-cluster-management.io, manifestworkreplicasets.work.open-cluster-management.io]
  class: acts-outside
  why: Every agent that connects to the standby applies or removes these workloads in its managed cluster.
  source: https://github.com/open-cluster-management-io/api/blob/1d0a8b80f5eb/work/v1/types.go

# Karmada
# Its control plane uses the namespace of its agent, so only the agent's objects are local.
- keys:
    - deployments/karmada-system/karmada-agent
    - secrets/karmada-system/karmada-kubeconfig
    - serviceaccounts/karmada-system/karmada-agent-sa
  class: local
  unhashed: true
  why: In pull mode, the agent has this cluster's name and certificate.
  source: https://github.com/karmada-io/karmada/blob/f0b7e919efe8/pkg/karmadactl/register/register.go
- keys:
    - namespaces/karmada-cluster
    - "*/karmada-cluster/**"
    - "*/*/karmada-cluster/**"
  class: local
  unhashed: true
  why: Karmada reaches this cluster with the tokens of the accounts in this namespace.
  source: https://github.com/karmada-io/karmada/blob/f0b7e919efe8/pkg/util/names/names.go
- keys:
    - clusterroles/karmada-agent
    - "clusterroles/karmada-controller-manager:*"
    - clusterrolebindings/karmada-agent
    - "clusterrolebindings/karmada-controller-manager:*"
  class: local
  unhashed: true
  why: They give this cluster's own agent or account its permissions.
  source: https://github.com/karmada-io/karmada/blob/f0b7e919efe8/pkg/util/names/names.go
- keys: [clusterroles/karmada-impersonator, clusterrolebindings/karmada-impersonator]
  class: local
  unhashed: true
  why: Karmada lists the users who may reach this particular cluster in them.
  source: https://github.com/karmada-io/karmada/blob/f0b7e919efe8/pkg/controllers/unifiedauth/unified_auth_controller.go

# cert-manager
- resources: [issuers.cert-manager.io, clusterissuers.cert-manager.io]
  class: acts-outside
  stays-live: The standby's own Certificates need their issuer, and an issuer alone orders no certificate.
  why: Both clusters would use the same account at an external certificate authority.
  source: https://github.com/cert-manager/website/blob/1a0ccb1b0cdc/content/docs/concepts/issuer.md
- resources: ["*.cert-manager.io"]
  class: acts-outside
  why: Both clusters would order and renew the same certificates, and publish ACME challenges over DNS or HTTP.
  source: https://github.com/cert-manager/website/blob/1a0ccb1b0cdc/content/docs/concepts/acme-orders-challenges.md

# Prometheus Operator
- resources: [alertmanagers.monitoring.coreos.com, alertmanagerconfigs.monitoring.coreos.com]
  class: acts-outside
  why: Both clusters would send alerts to the same receivers.
  source: https://github.com/prometheus-operator/prometheus-operator/blob/01e58b4830ad/Documentation/getting-started/design.md
- resources:
    - servicemonitors.monitoring.coreos.com
    - podmonitors.monitoring.coreos.com
    - probes.monitoring.coreos.com
    - scrapeconfigs.monitoring.coreos.com
    - prometheusrules.monitoring.coreos.com
  class: inert
  why: They only tell each cluster's Prometheus what to scrape and which rules to evaluate.
  source: https://github.com/prometheus-operator/prometheus-operator/blob/01e58b4830ad/Documentation/getting-started/design.md

# Gateway API
- resources: [gateways.gateway.networking.k8s.io]
  class: acts-outside
  stays-live: Like an Ingress, a Gateway is live only in a namespace that runs.
  why: Depending on the GatewayClass, each cluster creates or configures an external load balancer for it.
  source: https://github.com/kubernetes-sigs/gateway-api/blob/17122bd1b65c/site-src/api-types/gateway.md

# ExternalDNS
- resources: [dnsendpoints.externaldns.k8s.io]
  class: acts-outside
  why: Both clusters would write the same records at the DNS provider.
  source: https://github.com/kubernetes-sigs/external-dns/blob/087d9253d796/docs/sources/crd.md

# External Secrets
- resources: [pushsecrets.external-secrets.io, clusterpushsecrets.external-secrets.io]
  class: acts-outside
  why: Both clusters would write the same entries in the external secret store.
  source: https://github.com/external-secrets/external-secrets/blob/03e06d234b5e/docs/api/pushsecret.md
- resources: [secretstores.external-secrets.io, clustersecretstores.external-secrets.io]
  class: inert
  why: A store only describes how to reach an external secret service.
  source: https://github.com/external-secrets/external-secrets/blob/287051a7e1b5/docs/introduction/overview.md

# Linkerd
- controllers: ["*/policy-controller-write"]
  why: The controller only writes statuses in its own cluster, and its library would sleep until the end that a hold states.
  source: https://github.com/olix0r/kubert/blob/f46649ed7ce2/kubert/src/lease.rs

# Kyverno
# Its namespace does not run, because copied policies can create and delete objects. These entries apply if the operator lets it run.
- controllers: ["*/kyvernopre", "*/kyvernopre-lock"]
  why: The init container waits for its lock, so a hold would leave the webhooks that admit the standby's pods without a server.
  source: https://github.com/kyverno/kyverno/blob/111e07bbecc6/cmd/kyverno-init/main.go
- controllers: ["*/kyverno-health"]
  why: This Lease elects no leader, and records whether the standby's own API server reaches the webhook.
  source: https://github.com/kyverno/kyverno/blob/111e07bbecc6/pkg/controllers/webhook/controller.go

# Credentials and bindings
- resources: [secrets, serviceaccounts]
  grants-access: true
  why: Tokens stop working when their Secret or ServiceAccount is deleted, and work again when it returns with its UID.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/serviceaccount
- resources: [rolebindings.rbac.authorization.k8s.io, clusterrolebindings.rbac.authorization.k8s.io]
  grants-access: true
  why: A binding gives its subjects the permissions of a role.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/plugin/pkg/auth/authorizer/rbac
- resources: [roles.rbac.authorization.k8s.io, clusterroles.rbac.authorization.k8s.io]
  grants-access: true
  why: Bindings outlive their role, and grant its permissions again when it returns.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/plugin/pkg/auth/authorizer/rbac

# Resources whose objects are routinely all deleted and replaced
- resources: [certificatesigningrequests.certificates.k8s.io, podcertificaterequests.certificates.k8s.io]
  turnover: true
  why: They are deleted soon after they are answered.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/certificates/cleaner
- resources: [controllerrevisions.apps, replicasets.apps]
  turnover: true
  why: A rollout deletes the old ones beyond the history limit, which may be 0.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/deployment
- resources: [pods, endpoints, endpointslices.discovery.k8s.io, leases.coordination.k8s.io]
  turnover: true
  why: They are created and deleted with running processes.
  source: https://github.com/kubernetes/api
- resources: [events]
  turnover: true
  why: They expire.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/registry/core/event
- resources: [jobs.batch]
  turnover: true
  why: Finished ones are deleted after ttlSecondsAfterFinished, or by the history limit of their CronJob.
  source: https://github.com/kubernetes/kubernetes/tree/v1.36.3/pkg/controller/ttlafterfinished
- resources: [challenges.acme.cert-manager.io, orders.acme.cert-manager.io]
  turnover: true
  why: Each serves one certificate request.
  source: https://github.com/cert-manager/website/blob/1a0ccb1b0cdc/content/docs/concepts/acme-orders-challenges.md
- resources: [certificaterequests.cert-manager.io]
  turnover: true
  why: Each serves one certificate.
  source: https://github.com/cert-manager/website/blob/18bcdd54508f/content/docs/devops-tips/backup.md
- resources: [analysisruns.argoproj.io]
  turnover: true
  why: Finished ones are deleted beyond a history limit.
  source: https://github.com/argoproj/argo-rollouts/blob/027f7e0b20d2/docs/features/specification.md
- resources: [workflows.argoproj.io, workflowtaskresults.argoproj.io]
  turnover: true
  why: Finished Workflows are deleted after their TTL, and their results with them.
  source: https://github.com/argoproj/argo-workflows/blob/08d5e74c63c0/docs/cost-optimisation.md
- resources: [vulnerabilityreports.aquasecurity.github.io]
  turnover: true
  why: They are deleted after their TTL.
  source: https://github.com/aquasecurity/trivy-operator/blob/0802a51dd14d/pkg/operator/ttl_report.go
- resources: [jobs.batch.volcano.sh]
  turnover: true
  why: Finished ones are deleted after ttlSecondsAfterFinished.
  source: https://github.com/volcano-sh/volcano/blob/8a56f48bc2f2/docs/user-guide/how_to_use_job_ttl.md
- resources: [ciliumendpoints.cilium.io]
  turnover: true
  why: They are deleted with their pod.
  source: https://github.com/cilium/cilium/blob/18cde1cf406b/Documentation/internals/cilium_operator.rst
- resources: [nodeclaims.karpenter.sh]
  turnover: true
  why: They are replaced when they expire.
  source: https://github.com/kubernetes-sigs/karpenter/blob/007859a5f3c3/pkg/controllers/nodeclaim/expiration/controller.go
- resources: [ips.kubeovn.io]
  turnover: true
  why: They are deleted with their pod.
  source: https://github.com/kubeovn/kube-ovn/blob/00363e9c69c2/pkg/controller/gc.go
- resources: [workloads.kueue.x-k8s.io]
  turnover: true
  why: There is one for each Job.
  source: https://github.com/kubernetes-sigs/kueue/blob/0365e3a76e08/site/content/en/docs/concepts/workload.md
- resources: [ephemeralreports.reports.kyverno.io, policyreports.wgpolicyk8s.io]
  turnover: true
  why: They are deleted once aggregated, or with the object that they report on.
  source: https://github.com/kyverno/kyverno/blob/010af77b705a/pkg/controllers/report/aggregate/controller.go
- resources: [customruns.tekton.dev, pipelineruns.tekton.dev, taskruns.tekton.dev]
  turnover: true
  why: Finished runs are pruned, together with their dependents.
  source: https://github.com/tektoncd/operator/blob/0131d8f3b705/docs/TektonConfig.md
- resources: [deletebackuprequests.velero.io, downloadrequests.velero.io, serverstatusrequests.velero.io]
  turnover: true
  why: Each is deleted soon after it is answered.
  source: https://github.com/vmware-tanzu/velero/blob/001229a8b3f3/pkg/controller/backup_deletion_controller.go
