# The plugin as the platform's marketplace shows it. The packager needs this file in the chart's root, next to
# scripts/plugin-config.yaml. Validated against the platform's schema by the tests `charts`.
apiVersion: cluster.alauda.io/v1alpha1
kind: ModulePlugin
metadata:
  name: etcd-sync
  annotations:
    # Not delivered with the platform.
    cpaas.io/built-in-plugin: "false"
    cpaas.io/display-name: '{"en": "Alauda Container Platform etcd Synchronizer", "zh": "Alauda Container Platform etcd Synchronizer"}'
    cpaas.io/module-name: etcd-sync
  labels:
    cpaas.io/module-name: etcd-sync
    cpaas.io/module-type: plugin
    cpaas.io/product: Platform-Center
    cpaas.io/lifecycle-type: agnostic
spec:
  name: etcd-sync
  version: 0.8.0
  logo: data:image/svg+xml;base64,PHN2ZyB4bWxucz0iaHR0cDovL3d3dy53My5vcmcvMjAwMC9zdmciIHZpZXdCb3g9IjAgMCA0OCA0OCIgZmlsbD0ibm9uZSIgc3Ryb2tlPSIjMmI2ZGU1IiBzdHJva2Utd2lkdGg9IjMiPjxlbGxpcHNlIGN4PSIxMSIgY3k9IjEyIiByeD0iOCIgcnk9IjQiLz48cGF0aCBkPSJNMyAxMnYyMmMwIDIuMiAzLjYgNCA4IDRzOC0xLjggOC00VjEyIi8+PGVsbGlwc2UgY3g9IjM3IiBjeT0iMTIiIHJ4PSI4IiByeT0iNCIvPjxwYXRoIGQ9Ik0yOSAxMnYyMmMwIDIuMiAzLjYgNCA4IDRzOC0xLjggOC00VjEyTTIwIDI1aDdtLTMtNCA0IDQtNCA0Ii8+PC9zdmc+
  description:
    en: >-
      Copies the etcd of the primary global cluster into this standby, live, and proves at any moment that nothing is missing. Install
      it on the standby.
    zh: 将主 global 集群的 etcd 数据实时同步到本备用集群，并可随时证明两者之间缺少哪些数据。请安装在备用集群上。
  # The chart's repository in the registry, as `helm push … oci://REGISTRY/acp` names it.
  mainChart: acp/etcd-sync
  appReleases:
    - name: etcd-sync
      namespace: cpaas-system
      chartVersions:
        - name: acp/etcd-sync
          releaseName: etcd-sync
          version: 0.8.0
  affinity:
    # On the management cluster only.
    clusterAffinity:
      matchLabels: {is-global: "true"}
    # One per cluster.
    pluginAntiAffinity: [etcd-sync]
  deleteable: true
  # Uninstalling stops the synchronization for good: the third step of a failover by hand.
  deleteRiskDescription: >-
    卸载后同步将停止。卸载前请先检查数据一致性，在备用集群执行
    svc=$(kubectl -n cpaas-system get svc etcd-sync-monitor -o jsonpath='{.spec.clusterIP}'); curl http://$svc/check
    （IPv6 先执行 svc="[$svc]"）。只要 LOCAL ETCD missed keys 不为 0，就不要继续：缺少属主对象时，备用集群的垃圾回收会删除其全部从属对象，
    缺少 Machine 对象时会销毁虚拟机。如果主集群已经失效，/check 会返回 CANNOT TELL
    以及最后一次比较的结果。该结果保存在备用集群的 etcd 中，etcd-sync failover 会读取它：请在卸载之前执行该命令。如果有控制器被暂停或有对象在等待提升：主集群仍在服务时，卸载会失败；主集群已失效时，卸载会将本集群提升为主集群，并启动其控制器。
  deleteRiskDescriptionEn: >-
    Uninstalling stops the synchronization. Check the consistency first, on the standby:
    svc=$(kubectl -n cpaas-system get svc etcd-sync-monitor -o jsonpath='{.spec.clusterIP}'); curl http://$svc/check
    (with IPv6 set svc="[$svc]" first). Do not continue while LOCAL ETCD missed keys is not 0: if an owner is missing, the
    standby's garbage collection deletes everything that belongs to it, and if a Machine is missing, this destroys a virtual
    machine. If the primary is gone, /check returns CANNOT TELL and the last verdict. The verdict is saved in the standby's etcd, where
    etcd-sync failover reads it. Run that command before you uninstall. If pods or objects wait for a promotion, uninstalling fails while
    the primary is up. If the primary is down, uninstalling promotes this cluster and starts its controllers.
  upgradeRiskLevel: low
  upgradeRiskDescription: >-
    升级期间由另一个副本接管同步，并从检查点继续，不会重新全量复制。
  upgradeRiskDescriptionEn: >-
    Another replica takes over during an upgrade and continues from the checkpoint; nothing is copied again.
  # The chart refuses unknown values, so the platform must pass only those of valuesTemplates.
  skipPlatformConfig: true
