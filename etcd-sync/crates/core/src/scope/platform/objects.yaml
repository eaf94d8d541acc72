# What is known about the objects in the namespace cpaas-system of Alauda Container Platform. The entries are model-labelled from
# the source that each one names; they were not tested on the platform.

# The places in which an object names its cluster: a label, or the name of an object of one kind. The cluster's name follows `prefix`.
cluster-marks:
  - label: cluster.x-k8s.io/cluster-name
    why: Cluster API puts this label on the objects of a cluster.
    source: https://cluster-api.sigs.k8s.io/reference/api/labels-and-annotations
  - label: cpaas.io/cluster-name
    only-global: true
    why: The platform also labels objects that it installs on each site, so this label counts only against a copy.
    source: https://github.com/alauda/immutable-infra-docs/blob/d168c6e/docs/en/global/install.mdx
  - label: platform.tkestack.io/clustercredential
    prefix: cc-
    why: The Secret holds the credential with which the platform reaches a cluster. That of global is cc-global.
    source: https://github.com/alauda/knowledge
  - name-of: Secret
    prefix: tke-cluster-
    why: The credential of global is in tke-cluster-global. The names for workload clusters are inferred from it.
    source: https://github.com/alauda/knowledge

# Objects that belong to no single workload cluster. The first entry that matches applies, and `names` defaults to all.
#
#   copied: --workload-clusters copies them. A change of these entries changes the scope of such links.
#   own:    each site has its own. The setting never copies them, and the preflight does not miss them on the standby.
objects:
  - resources: [alertrules.ait.alauda.io, prometheusrules.monitoring.coreos.com]
    names: [cpaas-*-rules]
    treatment: own
    why: The platform installs these rules on each site, in the version that the site runs.
    source: https://github.com/alauda/knowledge
  - resources: [alertrules.ait.alauda.io, prometheusrules.monitoring.coreos.com]
    treatment: copied
    why: They hold the alert policies that administrators have created.
    source: https://github.com/alauda/acp-docs/tree/f5a958d5/docs/en/observability/monitor/functions
  - resources: [vmrules.operator.victoriametrics.com]
    treatment: own
    why: The operator of each site makes them from the PrometheusRules.
    source: https://docs.victoriametrics.com/operator/integrations/prometheus/
  - resources: [connectors.dex.coreos.com]
    treatment: copied
    why: They configure the identity providers, such as LDAP, through which users log in.
    source: https://github.com/alauda/acp-docs/tree/f5a958d5/docs/en/security/users_and_roles
  - resources:
      - authcodes.dex.coreos.com
      - authrequests.dex.coreos.com
      - devicerequests.dex.coreos.com
      - devicetokens.dex.coreos.com
      - offlinesessionses.dex.coreos.com
      - refreshtokens.dex.coreos.com
      - signingkeies.dex.coreos.com
    treatment: own
    why: They are the sessions and keys of one Dex. Users log in again after a switch.
    source: https://github.com/dexidp/dex/tree/master/storage/kubernetes
  - resources: [serviceaccounts, roles.rbac.authorization.k8s.io, rolebindings.rbac.authorization.k8s.io]
    names: [baremetal-system-agent]
    treatment: copied
    why: The hosts of all bare-metal workload clusters log in with this account.
    source: https://github.com/alauda/immutable-infra-docs/blob/fd4d43f/docs/en/global/disaster_recovery.mdx
  - resources: [secrets]
    names: [baremetal-system-agent-token]
    treatment: copied
    why: The hosts of bare-metal workload clusters keep using this token after a switch.
    source: https://github.com/alauda/immutable-infra-docs/blob/fd4d43f/docs/en/global/disaster_recovery.mdx
  - resources: [configmaps, secrets, serviceaccounts, roles.rbac.authorization.k8s.io, rolebindings.rbac.authorization.k8s.io]
    names: [baremetal-global-system-agent*, baremetal-system-agent-handoff, public-registry-credential]
    treatment: own
    why: The hosts of global log in to their own site, and each site can have its own registry.
    source: https://github.com/alauda/immutable-infra-docs/blob/d168c6e/docs/en/global/install.mdx
  - resources: [secrets]
    names: [tke-cluster-global, k8sadmin*, dex.tls-*, etcd-ca-*, base-operator.tls-*, argocd-manager-token-*]
    treatment: own
    why: Each site issues and rotates these tokens and certificates for itself.
    source: https://github.com/alauda/knowledge
  - resources: [secrets]
    names: [sh.helm.release.*]
    treatment: own
    why: Helm records here what it has installed on this site.
    source: https://helm.sh/docs/topics/advanced/#storage-backends
  - resources: [seedimages.elemental.cattle.io]
    treatment: own
    why: An installation image points to the site that built it, and the platform's guide forbids a copy.
    source: https://github.com/alauda/immutable-infra-docs/blob/fd4d43f/docs/en/global/disaster_recovery.mdx
