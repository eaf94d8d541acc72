# Chart values for bare-metal.rules. These objects wait for the promotion, so that only one cluster acts on the hosts.
# The objects of Cluster API need no entry, because they wait on every passive standby.
# Add their controllers to hold-controller if the Leases are in cpaas-system (docs/install-platform.md).
# The standby's own objects of these resources are out of scope, and stay live.
# Helm replaces lists, so add the resources that you already defer.
config:
  passive-standby: true
  defer:
    - machineinventories.elemental.cattle.io
    - machineregistrations.elemental.cattle.io
