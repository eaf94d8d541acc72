# Prometheus rules for the hub, tested with ../tests/alerts_test.yaml.
#
# The rules aggregate over the hub's replicas, so that a change of the leader does not restart an alert.
groups:
  - name: etcd-sync-fleet
    rules:
      - alert: EtcdSyncFleetLinkNotConsistent
        expr: min by (namespace, cluster_id, cluster_name, link) (etcd_sync_fleet_link_consistent) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/fleet/README.md#alerts
          summary: The standby {{ $labels.cluster_name }} has differed from its primary for over 5 minutes.
          description: >-
            Run `etcd-sync-hub links` for the counts, and open that cluster's monitor for the keys. Do not fail over
            while keys are missed.
      - alert: EtcdSyncFleetAgentSilent
        expr: min by (namespace, cluster_id, cluster_name) (etcd_sync_fleet_agent_silent) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/fleet/README.md#alerts
          summary: The agent of {{ $labels.cluster_name }} has sent no heartbeat for over 2 minutes.
          description: >-
            The state of that cluster is unknown. Check the site, the agent's log and its path to the parent's API
            server.
      - alert: EtcdSyncFleetRoleUnknown
        expr: min by (namespace) (etcd_sync_fleet_role_known) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/fleet/README.md#alerts
          summary: The hub has not known its cluster's role for over 5 minutes.
          description: >-
            The hub neither renews tokens nor detects silent agents. Check its log. It must be able to read
            the gate kube-public/etcd-sync.
