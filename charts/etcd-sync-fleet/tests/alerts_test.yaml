# promtool test rules alerts_test.yaml
rule_files:
  - ../files/alerts.yaml

evaluation_interval: 1m

tests:
  - name: a lasting difference fires once, across a change of the leader
    interval: 1m
    input_series:
      - { series: 'etcd_sync_fleet_link_consistent{pod="a",cluster_id="1",cluster_name="oslo",link="l"}', values: '0x3 stale' }
      - { series: 'etcd_sync_fleet_link_consistent{pod="b",cluster_id="1",cluster_name="oslo",link="l"}', values: '_x3 0x3 1' }
      - { series: 'etcd_sync_fleet_link_consistent{cluster_id="2",cluster_name="oslo",link="l"}', values: '1x7' }
      - { series: 'etcd_sync_fleet_link_consistent{cluster_id="3",cluster_name="repaired",link="l"}', values: '0x2 1 0x3' }
      - { series: 'etcd_sync_fleet_link_consistent{cluster_id="4",cluster_name="unknown",link="l"}', values: '0 stale' }
    alert_rule_test:
      - { alertname: EtcdSyncFleetLinkNotConsistent, eval_time: 4m }
      - alertname: EtcdSyncFleetLinkNotConsistent
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, cluster_id: "1", cluster_name: oslo, link: l }
            exp_annotations:
              runbook_url: docs/fleet/README.md#alerts
              summary: The standby oslo has differed from its primary for over 5 minutes.
              description: >-
                Run `etcd-sync-hub links` for the counts, and open that cluster's monitor for the keys. Do not fail over
                while keys are missed.
      - { alertname: EtcdSyncFleetLinkNotConsistent, eval_time: 7m }

  - name: a silent agent fires, but not a restart or an agent that one replica still sees
    interval: 1m
    input_series:
      - { series: 'etcd_sync_fleet_agent_silent{cluster_id="1",cluster_name="oslo"}', values: '1x3 0' }
      - { series: 'etcd_sync_fleet_agent_silent{cluster_id="2",cluster_name="restarted"}', values: '0 1 1 0 0' }
      - { series: 'etcd_sync_fleet_agent_silent{pod="a",cluster_id="3",cluster_name="rome"}', values: '1x4' }
      - { series: 'etcd_sync_fleet_agent_silent{pod="b",cluster_id="3",cluster_name="rome"}', values: '0x4' }
    alert_rule_test:
      - { alertname: EtcdSyncFleetAgentSilent, eval_time: 1m }
      - alertname: EtcdSyncFleetAgentSilent
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, cluster_id: "1", cluster_name: oslo }
            exp_annotations:
              runbook_url: docs/fleet/README.md#alerts
              summary: The agent of oslo has sent no heartbeat for over 2 minutes.
              description: >-
                The state of that cluster is unknown. Check the site, the agent's log and its path to the parent's API
                server.
      - { alertname: EtcdSyncFleetAgentSilent, eval_time: 4m }

  - name: an unknown role fires, but not a restart of the catalog
    interval: 1m
    input_series:
      - { series: 'etcd_sync_fleet_role_known{namespace="stale"}', values: '0x5 1' }
      - { series: 'etcd_sync_fleet_role_known{namespace="restarted"}', values: '1 0 0 1x3' }
    alert_rule_test:
      - { alertname: EtcdSyncFleetRoleUnknown, eval_time: 4m }
      - alertname: EtcdSyncFleetRoleUnknown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, namespace: stale }
            exp_annotations:
              runbook_url: docs/fleet/README.md#alerts
              summary: The hub has not known its cluster's role for over 5 minutes.
              description: >-
                The hub neither renews tokens nor detects silent agents. Check its log. It must be able to read
                the gate kube-public/etcd-sync.
      - { alertname: EtcdSyncFleetRoleUnknown, eval_time: 6m }
