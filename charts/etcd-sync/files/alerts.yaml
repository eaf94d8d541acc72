# Prometheus rules for one link; the chart limits them to its own namespace. Tested with the files in ../tests.
#
# - Only `namespace` distinguishes links: evaluate the rules in each site's own Prometheus.
# - Unknown values are NaN and fire nothing; failures to read have their own alerts.
# - After a promotion the standby is the primary: alerts about a running link are then silent.
# - Of several replicas, those with a known value count: max and min ignore NaN, sum does not.
# - EtcdSyncNoVerdict needs at least one comparison in ten minutes: with a longer --check-interval, increase it.
# - Every summary begins with the state of the pair and the names of its sites. Rules cannot share a template, so
#   each repeats it.
groups:
  - name: etcd-sync-state
    rules:
      - alert: EtcdSyncNotProtected
        expr: max by (namespace) (etcd_sync_monitor_protected) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsyncnotprotected
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            The pair is not protected, so a disaster now could lose data or leave no cluster to take over.
          description: >-
            The summary begins with the state, such as two-primaries or promoted. Run etcd-sync status, which explains
            it and prints the next command. The other alerts of this pair give the details of some states.

  - name: etcd-sync-differences
    rules:
      - alert: EtcdSyncMissedKeys
        expr: max by (namespace) (etcd_sync_monitor_oldest_missed_seconds) > 300
        labels:
          severity: critical
        annotations:
          runbook_url: docs/metrics.md#etcdsyncmissedkeys
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            Keys of the primary have been missed on the standby for over 5 minutes.
          description: >-
            Do NOT fail over while this alert fires. If an owner is missing, the standby deletes its dependents,
            including virtual machines. The monitor's /check and its dashboard list the keys. The synchronizer normally
            repairs missed keys within seconds. If it does not, check the other alerts of this pair, then its log
            (kubectl logs -n cpaas-system -l app=etcd-sync). To force a full comparison and repair, restart its pods
            (kubectl delete pod -n cpaas-system -l app=etcd-sync). A value that is too large for the standby's etcd is
            never copied; /check names it and the fix. If this cluster was already promoted, the keys were never copied.
            Take them from the old primary or from a backup.
      - alert: EtcdSyncMismatchedKeys
        expr: >-
          max by (namespace) (etcd_sync_monitor_mismatched_keys) > 0
          and max by (namespace) (etcd_sync_monitor_oldest_difference_seconds) > 300
        labels:
          severity: critical
        annotations:
          runbook_url: docs/metrics.md#etcdsyncmismatchedkeys
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            Keys have had different values on the standby and on the primary for over 5 minutes.
          description: >-
            A person or a program changed these keys on the standby. The monitor's /check?deep=1 lists them, and its
            dashboard shows the command that restores each value. Before a failover, find out who writes to the standby,
            or it will happen again. Changes that the standby has not received yet do not count. After a repair, the
            next comparison clears the alert.
      - alert: EtcdSyncSurplusKeys
        expr: >-
          max by (namespace) (etcd_sync_monitor_surplus_keys) > 0
          and max by (namespace) (etcd_sync_monitor_oldest_difference_seconds) > 300
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 15m
        labels:
          severity: info
        annotations:
          runbook_url: docs/metrics.md#etcdsyncsurpluskeys
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            The standby has keys that the primary does not have.
          description: >-
            Surplus keys do not block a failover. The monitor's /check lists them with the reasons. Keep the keys that
            belong only on the standby. Delete the others with etcd-sync prune, which shows a plan and saves a backup.
      - alert: EtcdSyncNoVerdict
        expr: >-
          sum by (namespace) (increase(etcd_sync_monitor_checks_total{verdict!="unknown"}[10m])) == 0
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsyncnoverdict
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            No comparison of the two clusters has completed for 15 minutes.
          description: >-
            It is unknown whether the standby has all keys, so do not rely on an older result for a failover. The
            monitor's /check shows the reason. Usually a cluster does not answer (another alert names it), the first
            sync is not complete, or a comparison takes longer than --check-timeout.

  - name: etcd-sync-link
    rules:
      - alert: EtcdSyncNoLeader
        expr: >-
          max by (namespace) (etcd_sync_monitor_leader) == 0
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/metrics.md#etcdsyncnoleader
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            No synchronizer is the leader, so the standby is falling behind.
          description: >-
            Check that the pods are running (kubectl get pods -n cpaas-system -l app=etcd-sync). If they are not, use
            kubectl describe to find out why. If they are, read their log. Usually the standby's etcd rejects their
            requests or does not answer.
      - alert: EtcdSyncPaused
        expr: >-
          (max by (namespace) (etcd_sync_monitor_paused) == 1 or max by (namespace) (etcd_sync_paused) == 1)
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/metrics.md#etcdsyncpaused
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            Replication is paused and waits for an operator's decision.
          description: >-
            Run etcd-sync status or open the monitor's dashboard to see the reason and the next step. Possible reasons:
            the primary is not the recorded cluster, a copy would delete more keys than allowed, the brake stopped a
            mass deletion on the primary, the standby's etcd is at or near its quota, or authentication failed. Nothing
            is synchronized while replication is paused. The standby catches up when it resumes.
      - alert: EtcdSyncPausedKinds
        expr: max by (namespace) (etcd_sync_paused_kinds) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsyncpausedkinds
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            Some kinds are not synchronized, because the two clusters run different versions.
          description: >-
            All other kinds are still synchronized. etcd-sync status lists each paused kind with its reason. Bring both
            clusters to the same version. The synchronizer then copies the skipped objects automatically.
      - alert: EtcdSyncUndoLogFull
        expr: max by (namespace) (etcd_sync_undo_log_full) == 1
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsyncundologfull
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            The undo log has reached its size limit, so recent changes may soon be impossible to undo.
          description: >-
            Run etcd-sync rewind list to see what has changed. If it shows a mistake, restore the objects before the
            standby's next compaction. If the changes are normal, raise --rewind-max-bytes or shorten --rewind-window.
            Replication is not affected.
      - alert: EtcdSyncLag
        expr: >-
          max by (namespace) (etcd_sync_monitor_lag_seconds) > 60
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsynclag
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            The standby is {{ $value | humanizeDuration }} behind the primary.
          description: >-
            A failover now would lose the newest writes. Check the other alerts of this pair first. If there are none,
            check whether the primary writes more than usual, the network between the clusters is slower than 100
            Mbit/s, or the standby's etcd has a slow disk or no space. etcd-sync status shows whether the standby is
            catching up.
      - alert: EtcdSyncHistoryHeadroom
        expr: >-
          min by (namespace) (etcd_sync_monitor_history_headroom_seconds) < 120
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsynchistoryheadroom
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            The primary's compaction will pass the checkpoint in {{ $value | humanizeDuration }}.
          description: >-
            If that happens, the synchronizer compares all keys again and applies the differences. No data is lost, but
            the standby lags until the resync is complete. The usual cause is lag (see EtcdSyncLag). If there is no lag,
            the primary's etcd is compacted too often. Kubernetes compacts every 5 minutes, and no other tool should
            compact more often.
      - alert: EtcdSyncReplayLoop
        expr: >-
          (max by (namespace) (etcd_sync_vanishing_keys and ignoring (role) etcd_sync_role{role="leader"} == 1) > 0
          or sum by (namespace) (rate(etcd_sync_replays_total[10m])) > 1)
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsyncreplayloop
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            Something on the standby keeps deleting keys that the synchronizer has repaired.
          description: >-
            The synchronizer's log names the keys and the likely cause. Usually a controller, an operator or a GitOps
            tool is active on the standby, or the objects have an owner that is out of scope. Stop that program on the
            standby, or exclude the keys with --rule.

  - name: etcd-sync-reach
    rules:
      - alert: EtcdSyncPrimaryUnreachable
        expr: >-
          max by (namespace) (etcd_sync_monitor_reachable{side="primary"}) == 0
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/metrics.md#etcdsyncprimaryunreachable
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            The primary's etcd does not answer the monitor.
          description: >-
            If the primary is down for its users too, decide whether to fail over (etcd-sync failover, docs/runbook.md).
            If it still serves users, the connection to its etcd is broken. Check port 2379 of the VIP, firewalls and
            certificate expiry. The monitor's dashboard shows the error.
      - alert: EtcdSyncStandbyUnreachable
        expr: max by (namespace) (etcd_sync_monitor_reachable{side="standby"}) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/metrics.md#etcdsyncstandbyunreachable
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            The standby's etcd does not answer the monitor.
          description: >-
            The monitor's dashboard shows the error. Run etcdctl endpoint health --cluster. If the whole etcd is down,
            nothing is synchronized and a failover is not possible. Check the disks of this cluster's control plane
            nodes and the expiry of the etcd certificates. If only the member on the monitor's node is configured, list
            all members in standby_cluster_etcd_endpoints.
      - alert: EtcdSyncMembersDisagree
        expr: min by (namespace, side) (etcd_sync_monitor_members_agree) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/metrics.md#etcdsyncmembersdisagree
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            The members of the {{ $labels.side }}'s etcd hold different data.
          description: >-
            Each client, including the synchronizer, sees only the data of the member that it is connected to. The
            monitor's log and etcd-sync preflight name the member that differs from the majority. Remove that member and
            add it again without its data (etcdctl member remove, etcdctl member add). For the steps, see "Members that
            disagree" in docs/troubleshooting.md. Avoid a failover to a standby in this state.
      - alert: EtcdSyncCertificateExpires
        expr: >-
          (min by (namespace, side) (etcd_sync_certificate_expiry_timestamp_seconds) - time() < 1209600
          or min by (namespace, side) (etcd_sync_monitor_certificate_expiry_timestamp_seconds) - time() < 1209600)
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsynccertificateexpires
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            A certificate for the primary's or the standby's etcd expires within 14 days.
          description: >-
            The label "side" names the cluster. When the certificate expires, synchronization stops. If it is the
            monitor's own certificate, comparisons stop. For the primary, put a new certificate into the Secret
            remote-etcd-client (the CA is in remote-etcd-ca), or into the monitor's own Secret. For the standby, renew
            the node's certificates (kubeadm certs renew). The CronJob etcd-sync-renew copies them once a day, and helm
            upgrade copies them at once. No restart is needed.
      - alert: EtcdSyncOldPrimaryWrites
        expr: max by (namespace) (etcd_sync_monitor_old_primary_writes) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/metrics.md#etcdsyncoldprimarywrites
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            This cluster was promoted, but the old primary is still written to.
          description: >-
            Two clusters manage the same machines, and writes to the old primary do not reach this cluster. Find out
            which cluster users work on, and stop the API servers of the other one. Then run etcd-sync status, which
            shows the command for each case and whose data it discards (docs/runbook.md).
            This alert works only while the monitor can reach port 2379 of the old primary.
      - alert: EtcdSyncHoldsLeft
        expr: >-
          (max by (namespace) (etcd_sync_monitor_holds) > 0 or max by (namespace) (etcd_sync_monitor_pod_block) > 0)
          and on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/metrics.md#etcdsyncholdsleft
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            This cluster was promoted, but its controllers are still held or its pods are still blocked.
          description: >-
            The promotion was interrupted before it lifted the guards. Run the same command again, or etcd-sync
            activate. If neither is possible, lift them with kubectl (docs/runbook.md). If this cluster is being
            discarded, the guards are intended: finish the discard.
      - alert: EtcdSyncNoStandby
        # A short gap in the data must not restart the one-day timer.
        expr: >-
          max by (namespace) (max_over_time(etcd_sync_monitor_role{role="primary"}[1h])) == 1
          unless on (namespace) max by (namespace) (max_over_time(etcd_sync_monitor_followed[1h])) == 1
        for: 24h
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsyncnostandby
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            This cluster was promoted more than a day ago, and no standby follows it.
          description: >-
            No standby protects this cluster against the next disaster. Run etcd-sync status, which shows how to make
            one of the two clusters the standby again.
      - alert: EtcdSyncRunOpen
        expr: max by (namespace) (etcd_sync_monitor_open_run) == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsyncrunopen
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            A switchover, failover or rejoin started more than 30 minutes ago and is not finished.
          description: >-
            etcd-sync journal shows where the run stopped and why. To continue, run the same command again. To abandon
            the run, use etcd-sync journal --abandon.
      - alert: EtcdSyncMonitorAbsent
        expr: absent(etcd_sync_monitor_checks_total)
        for: 10m
        labels:
          severity: critical
        annotations:
          runbook_url: docs/metrics.md#etcdsyncmonitorabsent
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            Prometheus gets no metrics from etcd-sync-monitor, so the other alerts of this pair do not work.
          description: >-
            Check that the Deployment etcd-sync-monitor is running (kubectl get pods -n cpaas-system) and that its
            /metrics answers. If the monitor uses --token-file, Prometheus needs the token too. If you removed the
            monitor on purpose, remove these rules as well.
      - alert: EtcdSyncDaemonAbsent
        expr: >-
          absent(etcd_sync_role)
          unless on () max(etcd_sync_monitor_role{role="primary"}) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsyncdaemonabsent
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            Prometheus gets no metrics from etcd-sync.
          description: >-
            Check that the pods are running (kubectl get pods -n cpaas-system -l app=etcd-sync). If EtcdSyncNoLeader
            also fires, they are probably down. Otherwise Prometheus cannot reach them, and EtcdSyncReplayLoop cannot
            fire.
      - alert: EtcdSyncDrillFails
        expr: >-
          (kube_cronjob_status_last_schedule_time{cronjob="etcd-sync-drill"}
          unless kube_cronjob_status_last_successful_time{cronjob="etcd-sync-drill"}
          > kube_cronjob_status_last_schedule_time{cronjob="etcd-sync-drill"})
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsyncdrillfails
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            The last drill (a rehearsal of a switch) failed.
          description: >-
            A real failover might fail for the same reason. Read the report (kubectl logs -n cpaas-system -l
            app=etcd-sync-drill --tail=-1); the newest one is last. A NOT READY report names the problem and the fix.
            Any other error, such as a missing flag, means that the drill itself cannot run. READY IN PART is not a
            failure. This alert needs kube-state-metrics.
      - alert: EtcdSyncJobStopped
        expr: >-
          time() - (kube_cronjob_status_last_successful_time{cronjob=~"etcd-sync-(drill|renew)"}
          or kube_cronjob_created{cronjob=~"etcd-sync-(drill|renew)"}) > 691200
          unless on (namespace) max by (namespace) (etcd_sync_monitor_role{role="primary"}) == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          runbook_url: docs/metrics.md#etcdsyncjobstopped
          summary: >-
            {{ range printf "topk(1, etcd_sync_monitor_pair_info{namespace=%q})" $labels.namespace | query -}}
            [{{ .Labels.state }}: {{ .Labels.source }} to {{ .Labels.target }}] {{ end -}}
            A drill, or the renewal of the copied certificates, has not succeeded for 8 days.
          description: >-
            The label "cronjob" names the CronJob. It is suspended, its pods cannot start, or it fails every time. Run
            kubectl get cronjobs,jobs -n cpaas-system, then read the log of its newest pod. Without drills, you do not
            know whether a switch would work. Without the renewal, the synchronizer cannot connect to the standby after
            the certificates expire. This alert needs kube-state-metrics.
