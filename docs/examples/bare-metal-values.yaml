# Chart values for bare-metal.rules. These objects wait for the promotion, so that only one cluster acts on the hosts.
# The standby's own objects of these resources are out of scope, and stay live.
# Helm replaces lists, so add the resources that you already defer.
config:
  defer:
    - cronjobs.batch
    - clusters.cluster.x-k8s.io
    - machinedeployments.cluster.x-k8s.io
    - machinehealthchecks.cluster.x-k8s.io
    - machines.cluster.x-k8s.io
    - machinesets.cluster.x-k8s.io
    - kubeadmconfigs.bootstrap.cluster.x-k8s.io
    - kubeadmconfigtemplates.bootstrap.cluster.x-k8s.io
    - kubeadmcontrolplanes.controlplane.cluster.x-k8s.io
    - baremetalclusters.infrastructure.cluster.x-k8s.io
    - baremetalmachines.infrastructure.cluster.x-k8s.io
    - baremetalmachinetemplates.infrastructure.cluster.x-k8s.io
    - machineinventorypools.infrastructure.cluster.x-k8s.io
    - machineinventories.elemental.cattle.io
    - machineregistrations.elemental.cattle.io
