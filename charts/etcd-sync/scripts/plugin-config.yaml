# The plugin's form, and how its fields become values of the chart. The platform expects this file at this path,
# and makes a ModuleConfig from it and ../module-plugin.yaml (charts/acp-plugin/moduleconfig.yaml).

# From every older version. Upgrades of the platform do not wait for this plugin.
supportedUpgradeVersions: '>= 0.1.0'
mustUpgrade: false

# Defaults of the form. Each key is also the name of the chart's value.
config:
  active_cluster_vip: ''
  active_cluster_etcd_endpoints: ''
  standby_cluster_etcd_endpoints: ''
  active_cluster_token_secret_ref: ''
  active_cluster_fingerprint: ''
  monitor_check_interval: 1
  detail: false
  workload_clusters: true
  keep_namespaces: ''
  block_namespaces: ''
  run_namespaces: ''
  allowed_readers: ''
deployDescriptors:
  - path: active_cluster_vip
    displayName: Active Global Cluster VIP
    description: 'Virtual IP of the primary cluster, IPv4 or IPv6, without a port. Its etcd is expected at port 2379 and its API server at port 6443.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:com.tectonic.ui:validation:required'
      - 'urn:alm:descriptor:label:en:Active Global Cluster VIP'
      - 'urn:alm:descriptor:label:zh:活跃 global 集群 VIP'
      - 'urn:alm:descriptor:label:ru:VIP активного кластера global'
      - 'urn:alm:descriptor:description:en:Virtual IP of the primary cluster, IPv4 or IPv6, without a port. Its etcd is expected at port 2379 and its API server at port 6443.'
      - 'urn:alm:descriptor:description:zh:主集群的虚拟 IP（IPv4 或 IPv6，不含端口）。通过 2379 端口访问其 etcd，通过 6443 端口访问其 API Server。'
      - 'urn:alm:descriptor:description:ru:Виртуальный IP основного кластера, IPv4 или IPv6, без порта. К его etcd обращаются по порту 2379, к API-серверу по порту 6443.'
  - path: active_cluster_etcd_endpoints
    displayName: Active Global Cluster ETCD Endpoints
    description: 'URLs of the primary''s etcd with their ports, comma separated. Only needed if the VIP does not forward port 2379.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Active Global Cluster ETCD Endpoints'
      - 'urn:alm:descriptor:label:zh:活跃 global 集群 ETCD 地址'
      - 'urn:alm:descriptor:label:ru:Адреса ETCD активного кластера global'
      - 'urn:alm:descriptor:description:en:URLs of the primary''s etcd with their ports, comma separated. Only needed if the VIP does not forward port 2379.'
      - 'urn:alm:descriptor:description:zh:主集群 etcd 的 URL（含端口），以逗号分隔。仅当 VIP 未转发 2379 端口时需要填写。'
      - 'urn:alm:descriptor:description:ru:URL etcd основного кластера с портами, через запятую. Нужны, только если VIP не пересылает порт 2379.'
  - path: standby_cluster_etcd_endpoints
    displayName: Standby Cluster ETCD Endpoints
    description: 'URLs of all members of this cluster''s own etcd, with their ports, comma separated. If empty, each pod uses only the member on its own node, and cannot work while that member is down.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Standby Cluster ETCD Endpoints'
      - 'urn:alm:descriptor:label:zh:备用集群 ETCD 地址'
      - 'urn:alm:descriptor:label:ru:Адреса ETCD резервного кластера'
      - 'urn:alm:descriptor:description:en:URLs of all members of this cluster''s own etcd, with their ports, comma separated. If empty, each pod uses only the member on its own node, and cannot work while that member is down.'
      - 'urn:alm:descriptor:description:zh:本集群 etcd 所有成员的 URL（含端口），以逗号分隔。留空时每个 Pod 只访问所在节点的 etcd 成员，该成员故障期间无法工作。'
      - 'urn:alm:descriptor:description:ru:URL всех членов etcd этого кластера с портами, через запятую. Если пусто, каждый под знает только etcd своего узла и не работает, пока тот недоступен.'
  - path: active_cluster_token_secret_ref
    displayName: Active Global Cluster Token Secret
    description: 'Name of a Secret in cpaas-system with a token for the primary''s API server in its key token, and optionally the CA certificates in ca.crt. If empty, etcd-sync-active-cluster-token.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Active Global Cluster Token Secret'
      - 'urn:alm:descriptor:label:zh:活跃 global 集群 Token Secret'
      - 'urn:alm:descriptor:label:ru:Secret с токеном активного кластера global'
      - 'urn:alm:descriptor:description:en:Name of a Secret in cpaas-system with a token for the primary''s API server in its key token, and optionally the CA certificates in ca.crt. If empty, etcd-sync-active-cluster-token.'
      - 'urn:alm:descriptor:description:zh:cpaas-system 命名空间中 Secret 的名称，其 token 键保存主集群 API Server 的令牌，可选的 ca.crt 键保存 CA 证书。留空时使用 etcd-sync-active-cluster-token。'
      - 'urn:alm:descriptor:description:ru:Имя Secret в cpaas-system с токеном API-сервера основного кластера в ключе token и, если нужно, с корневыми сертификатами в ca.crt. Если пусто, etcd-sync-active-cluster-token.'
  - path: active_cluster_fingerprint
    displayName: Active Global Cluster Fingerprint
    description: 'Only if the token Secret has no ca.crt. SHA-256 fingerprints of the API server certificates of the primary, comma separated. The log of the Job etcd-sync-bootstrap shows how to get them.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Active Global Cluster Fingerprint'
      - 'urn:alm:descriptor:label:zh:活跃 global 集群证书指纹'
      - 'urn:alm:descriptor:label:ru:Отпечаток сертификата активного кластера global'
      - 'urn:alm:descriptor:description:en:Only if the token Secret has no ca.crt. SHA-256 fingerprints of the API server certificates of the primary, comma separated. The log of the Job etcd-sync-bootstrap shows how to get them.'
      - 'urn:alm:descriptor:description:zh:仅当 Token Secret 中没有 ca.crt 时需要填写。主集群 API Server 证书的 SHA-256 指纹，以逗号分隔。获取方法见 Job etcd-sync-bootstrap 的日志。'
      - 'urn:alm:descriptor:description:ru:Нужно, только если в Secret с токеном нет ca.crt. Отпечатки SHA-256 сертификатов API-серверов основного кластера, через запятую. Как их получить, показано в журнале Job etcd-sync-bootstrap.'
  - path: monitor_check_interval
    displayName: Data Check Interval
    description: 'Minutes between two comparisons of all keys of both clusters, 1 to 1440.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:number'
      - 'urn:alm:descriptor:com.tectonic.default:1'
      - 'urn:alm:descriptor:com.tectonic.ui:validation:required'
      - 'urn:alm:descriptor:com.tectonic.ui:validation:minimum:1'
      - 'urn:alm:descriptor:com.tectonic.ui:validation:maximum:1440'
      - 'urn:alm:descriptor:label:en:Data Check Interval'
      - 'urn:alm:descriptor:label:zh:数据检查间隔'
      - 'urn:alm:descriptor:label:ru:Интервал проверки данных'
      - 'urn:alm:descriptor:description:en:Minutes between two comparisons of all keys of both clusters, 1 to 1440.'
      - 'urn:alm:descriptor:description:zh:两次全量比较两个集群键的间隔，单位为分钟，取值 1 至 1440。'
      - 'urn:alm:descriptor:description:ru:Минуты между двумя сравнениями всех ключей обоих кластеров, от 1 до 1440.'
  - path: detail
    displayName: Print detail logs
    description: 'Log a line for every key that is written, deleted or buffered. Values are never logged.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:booleanSwitch'
      - 'urn:alm:descriptor:com.tectonic.default:false'
      - 'urn:alm:descriptor:label:en:Print detail logs'
      - 'urn:alm:descriptor:label:zh:打印详细日志'
      - 'urn:alm:descriptor:label:ru:Подробные журналы'
      - 'urn:alm:descriptor:description:en:Log a line for every key that is written, deleted or buffered. Values are never logged.'
      - 'urn:alm:descriptor:description:zh:为每个被写入、删除或暂存的键输出一行日志。绝不输出键的值。'
      - 'urn:alm:descriptor:description:ru:Строка журнала для каждого записанного, удалённого или буферизованного ключа. Значения не попадают в журнал.'
  - path: workload_clusters
    displayName: Synchronize Workload Clusters
    description: 'Copy the Cluster API objects and Secrets of all workload clusters, so that the standby can manage them after a failover.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:booleanSwitch'
      - 'urn:alm:descriptor:com.tectonic.default:true'
      - 'urn:alm:descriptor:label:en:Synchronize Workload Clusters'
      - 'urn:alm:descriptor:label:zh:同步业务集群'
      - 'urn:alm:descriptor:label:ru:Синхронизация рабочих кластеров'
      - 'urn:alm:descriptor:description:en:Copy the Cluster API objects and Secrets of all workload clusters, so that the standby can manage them after a failover.'
      - 'urn:alm:descriptor:description:zh:复制所有业务集群的 Cluster API 对象和 Secret，使备用集群在切换后能够管理这些集群。'
      - 'urn:alm:descriptor:description:ru:Копировать объекты Cluster API и Secret всех рабочих кластеров, чтобы резервный кластер мог управлять ими после переключения.'
  - path: keep_namespaces
    displayName: Namespaces to Keep
    description: 'Namespaces that are not copied, so that the standby keeps its own workloads there. Comma separated.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Namespaces to Keep'
      - 'urn:alm:descriptor:label:zh:保留的命名空间'
      - 'urn:alm:descriptor:label:ru:Сохраняемые пространства имён'
      - 'urn:alm:descriptor:description:en:Namespaces that are not copied, so that the standby keeps its own workloads there. Comma separated.'
      - 'urn:alm:descriptor:description:zh:不复制的命名空间，备用集群保留其中自己的工作负载。以逗号分隔。'
      - 'urn:alm:descriptor:description:ru:Пространства имён, которые не копируются. Резервный кластер сохраняет в них свои рабочие нагрузки. Через запятую.'
  - path: block_namespaces
    displayName: Namespaces to Copy and Block
    description: 'Namespaces in which copies replace the workloads of the standby, and get their pods at the promotion. Comma separated.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Namespaces to Copy and Block'
      - 'urn:alm:descriptor:label:zh:复制并阻止运行的命名空间'
      - 'urn:alm:descriptor:label:ru:Копируемые пространства имён без запуска'
      - 'urn:alm:descriptor:description:en:Namespaces in which copies replace the workloads of the standby, and get their pods at the promotion. Comma separated.'
      - 'urn:alm:descriptor:description:zh:在这些命名空间中，副本会替换备用集群的工作负载，并在切换为主集群时才启动 Pod。以逗号分隔。'
      - 'urn:alm:descriptor:description:ru:Пространства имён, в которых копии заменяют рабочие нагрузки резервного кластера и получают поды только после переключения. Через запятую.'
  - path: run_namespaces
    displayName: Namespaces to Copy and Run
    description: 'Namespaces whose copied workloads run on the standby too, and can act on production. Comma separated.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Namespaces to Copy and Run'
      - 'urn:alm:descriptor:label:zh:复制并运行的命名空间'
      - 'urn:alm:descriptor:label:ru:Копируемые пространства имён с запуском'
      - 'urn:alm:descriptor:description:en:Namespaces whose copied workloads run on the standby too, and can act on production. Comma separated.'
      - 'urn:alm:descriptor:description:zh:在这些命名空间中，复制的工作负载也在备用集群上运行，并可能影响生产环境。以逗号分隔。'
      - 'urn:alm:descriptor:description:ru:Пространства имён, копии рабочих нагрузок которых работают и в резервном кластере и могут влиять на рабочую среду. Через запятую.'
  - path: allowed_readers
    displayName: Allowed Readers
    description: 'Service accounts whose programs destroy nothing when objects wait on the standby, as NAMESPACE/NAME. Comma separated.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Allowed Readers'
      - 'urn:alm:descriptor:label:zh:允许的读取方'
      - 'urn:alm:descriptor:label:ru:Разрешённые читатели'
      - 'urn:alm:descriptor:description:en:Service accounts whose programs destroy nothing when objects wait on the standby, as NAMESPACE/NAME. Comma separated.'
      - 'urn:alm:descriptor:description:zh:对象在备用集群上等待时，其程序不会销毁任何内容的服务账号，格式为 NAMESPACE/NAME。以逗号分隔。'
      - 'urn:alm:descriptor:description:ru:Сервисные аккаунты, программы которых ничего не удаляют, пока объекты ожидают в резервном кластере, в виде NAMESPACE/NAME. Через запятую.'
editDescriptors:
  - path: active_cluster_vip
    displayName: Active Global Cluster VIP
    description: 'Virtual IP of the primary cluster, IPv4 or IPv6, without a port. Its etcd is expected at port 2379 and its API server at port 6443.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:com.tectonic.ui:validation:required'
      - 'urn:alm:descriptor:label:en:Active Global Cluster VIP'
      - 'urn:alm:descriptor:label:zh:活跃 global 集群 VIP'
      - 'urn:alm:descriptor:label:ru:VIP активного кластера global'
      - 'urn:alm:descriptor:description:en:Virtual IP of the primary cluster, IPv4 or IPv6, without a port. Its etcd is expected at port 2379 and its API server at port 6443.'
      - 'urn:alm:descriptor:description:zh:主集群的虚拟 IP（IPv4 或 IPv6，不含端口）。通过 2379 端口访问其 etcd，通过 6443 端口访问其 API Server。'
      - 'urn:alm:descriptor:description:ru:Виртуальный IP основного кластера, IPv4 или IPv6, без порта. К его etcd обращаются по порту 2379, к API-серверу по порту 6443.'
  - path: active_cluster_etcd_endpoints
    displayName: Active Global Cluster ETCD Endpoints
    description: 'URLs of the primary''s etcd with their ports, comma separated. Only needed if the VIP does not forward port 2379.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Active Global Cluster ETCD Endpoints'
      - 'urn:alm:descriptor:label:zh:活跃 global 集群 ETCD 地址'
      - 'urn:alm:descriptor:label:ru:Адреса ETCD активного кластера global'
      - 'urn:alm:descriptor:description:en:URLs of the primary''s etcd with their ports, comma separated. Only needed if the VIP does not forward port 2379.'
      - 'urn:alm:descriptor:description:zh:主集群 etcd 的 URL（含端口），以逗号分隔。仅当 VIP 未转发 2379 端口时需要填写。'
      - 'urn:alm:descriptor:description:ru:URL etcd основного кластера с портами, через запятую. Нужны, только если VIP не пересылает порт 2379.'
  - path: standby_cluster_etcd_endpoints
    displayName: Standby Cluster ETCD Endpoints
    description: 'URLs of all members of this cluster''s own etcd, with their ports, comma separated. If empty, each pod uses only the member on its own node, and cannot work while that member is down.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Standby Cluster ETCD Endpoints'
      - 'urn:alm:descriptor:label:zh:备用集群 ETCD 地址'
      - 'urn:alm:descriptor:label:ru:Адреса ETCD резервного кластера'
      - 'urn:alm:descriptor:description:en:URLs of all members of this cluster''s own etcd, with their ports, comma separated. If empty, each pod uses only the member on its own node, and cannot work while that member is down.'
      - 'urn:alm:descriptor:description:zh:本集群 etcd 所有成员的 URL（含端口），以逗号分隔。留空时每个 Pod 只访问所在节点的 etcd 成员，该成员故障期间无法工作。'
      - 'urn:alm:descriptor:description:ru:URL всех членов etcd этого кластера с портами, через запятую. Если пусто, каждый под знает только etcd своего узла и не работает, пока тот недоступен.'
  - path: active_cluster_token_secret_ref
    displayName: Active Global Cluster Token Secret
    description: 'Name of a Secret in cpaas-system with a token for the primary''s API server in its key token, and optionally the CA certificates in ca.crt. If empty, etcd-sync-active-cluster-token.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Active Global Cluster Token Secret'
      - 'urn:alm:descriptor:label:zh:活跃 global 集群 Token Secret'
      - 'urn:alm:descriptor:label:ru:Secret с токеном активного кластера global'
      - 'urn:alm:descriptor:description:en:Name of a Secret in cpaas-system with a token for the primary''s API server in its key token, and optionally the CA certificates in ca.crt. If empty, etcd-sync-active-cluster-token.'
      - 'urn:alm:descriptor:description:zh:cpaas-system 命名空间中 Secret 的名称，其 token 键保存主集群 API Server 的令牌，可选的 ca.crt 键保存 CA 证书。留空时使用 etcd-sync-active-cluster-token。'
      - 'urn:alm:descriptor:description:ru:Имя Secret в cpaas-system с токеном API-сервера основного кластера в ключе token и, если нужно, с корневыми сертификатами в ca.crt. Если пусто, etcd-sync-active-cluster-token.'
  - path: active_cluster_fingerprint
    displayName: Active Global Cluster Fingerprint
    description: 'Only if the token Secret has no ca.crt. SHA-256 fingerprints of the API server certificates of the primary, comma separated. The log of the Job etcd-sync-bootstrap shows how to get them.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Active Global Cluster Fingerprint'
      - 'urn:alm:descriptor:label:zh:活跃 global 集群证书指纹'
      - 'urn:alm:descriptor:label:ru:Отпечаток сертификата активного кластера global'
      - 'urn:alm:descriptor:description:en:Only if the token Secret has no ca.crt. SHA-256 fingerprints of the API server certificates of the primary, comma separated. The log of the Job etcd-sync-bootstrap shows how to get them.'
      - 'urn:alm:descriptor:description:zh:仅当 Token Secret 中没有 ca.crt 时需要填写。主集群 API Server 证书的 SHA-256 指纹，以逗号分隔。获取方法见 Job etcd-sync-bootstrap 的日志。'
      - 'urn:alm:descriptor:description:ru:Нужно, только если в Secret с токеном нет ca.crt. Отпечатки SHA-256 сертификатов API-серверов основного кластера, через запятую. Как их получить, показано в журнале Job etcd-sync-bootstrap.'
  - path: monitor_check_interval
    displayName: Data Check Interval
    description: 'Minutes between two comparisons of all keys of both clusters, 1 to 1440.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:number'
      - 'urn:alm:descriptor:com.tectonic.ui:validation:required'
      - 'urn:alm:descriptor:com.tectonic.ui:validation:minimum:1'
      - 'urn:alm:descriptor:com.tectonic.ui:validation:maximum:1440'
      - 'urn:alm:descriptor:label:en:Data Check Interval'
      - 'urn:alm:descriptor:label:zh:数据检查间隔'
      - 'urn:alm:descriptor:label:ru:Интервал проверки данных'
      - 'urn:alm:descriptor:description:en:Minutes between two comparisons of all keys of both clusters, 1 to 1440.'
      - 'urn:alm:descriptor:description:zh:两次全量比较两个集群键的间隔，单位为分钟，取值 1 至 1440。'
      - 'urn:alm:descriptor:description:ru:Минуты между двумя сравнениями всех ключей обоих кластеров, от 1 до 1440.'
  - path: detail
    displayName: Print detail logs
    description: 'Log a line for every key that is written, deleted or buffered. Values are never logged.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:booleanSwitch'
      - 'urn:alm:descriptor:label:en:Print detail logs'
      - 'urn:alm:descriptor:label:zh:打印详细日志'
      - 'urn:alm:descriptor:label:ru:Подробные журналы'
      - 'urn:alm:descriptor:description:en:Log a line for every key that is written, deleted or buffered. Values are never logged.'
      - 'urn:alm:descriptor:description:zh:为每个被写入、删除或暂存的键输出一行日志。绝不输出键的值。'
      - 'urn:alm:descriptor:description:ru:Строка журнала для каждого записанного, удалённого или буферизованного ключа. Значения не попадают в журнал.'
  - path: workload_clusters
    displayName: Synchronize Workload Clusters
    description: 'Copy the Cluster API objects and Secrets of all workload clusters, so that the standby can manage them after a failover.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:booleanSwitch'
      - 'urn:alm:descriptor:label:en:Synchronize Workload Clusters'
      - 'urn:alm:descriptor:label:zh:同步业务集群'
      - 'urn:alm:descriptor:label:ru:Синхронизация рабочих кластеров'
      - 'urn:alm:descriptor:description:en:Copy the Cluster API objects and Secrets of all workload clusters, so that the standby can manage them after a failover.'
      - 'urn:alm:descriptor:description:zh:复制所有业务集群的 Cluster API 对象和 Secret，使备用集群在切换后能够管理这些集群。'
      - 'urn:alm:descriptor:description:ru:Копировать объекты Cluster API и Secret всех рабочих кластеров, чтобы резервный кластер мог управлять ими после переключения.'
  - path: keep_namespaces
    displayName: Namespaces to Keep
    description: 'Namespaces that are not copied, so that the standby keeps its own workloads there. Comma separated.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Namespaces to Keep'
      - 'urn:alm:descriptor:label:zh:保留的命名空间'
      - 'urn:alm:descriptor:label:ru:Сохраняемые пространства имён'
      - 'urn:alm:descriptor:description:en:Namespaces that are not copied, so that the standby keeps its own workloads there. Comma separated.'
      - 'urn:alm:descriptor:description:zh:不复制的命名空间，备用集群保留其中自己的工作负载。以逗号分隔。'
      - 'urn:alm:descriptor:description:ru:Пространства имён, которые не копируются. Резервный кластер сохраняет в них свои рабочие нагрузки. Через запятую.'
  - path: block_namespaces
    displayName: Namespaces to Copy and Block
    description: 'Namespaces in which copies replace the workloads of the standby, and get their pods at the promotion. Comma separated.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Namespaces to Copy and Block'
      - 'urn:alm:descriptor:label:zh:复制并阻止运行的命名空间'
      - 'urn:alm:descriptor:label:ru:Копируемые пространства имён без запуска'
      - 'urn:alm:descriptor:description:en:Namespaces in which copies replace the workloads of the standby, and get their pods at the promotion. Comma separated.'
      - 'urn:alm:descriptor:description:zh:在这些命名空间中，副本会替换备用集群的工作负载，并在切换为主集群时才启动 Pod。以逗号分隔。'
      - 'urn:alm:descriptor:description:ru:Пространства имён, в которых копии заменяют рабочие нагрузки резервного кластера и получают поды только после переключения. Через запятую.'
  - path: run_namespaces
    displayName: Namespaces to Copy and Run
    description: 'Namespaces whose copied workloads run on the standby too, and can act on production. Comma separated.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Namespaces to Copy and Run'
      - 'urn:alm:descriptor:label:zh:复制并运行的命名空间'
      - 'urn:alm:descriptor:label:ru:Копируемые пространства имён с запуском'
      - 'urn:alm:descriptor:description:en:Namespaces whose copied workloads run on the standby too, and can act on production. Comma separated.'
      - 'urn:alm:descriptor:description:zh:在这些命名空间中，复制的工作负载也在备用集群上运行，并可能影响生产环境。以逗号分隔。'
      - 'urn:alm:descriptor:description:ru:Пространства имён, копии рабочих нагрузок которых работают и в резервном кластере и могут влиять на рабочую среду. Через запятую.'
  - path: allowed_readers
    displayName: Allowed Readers
    description: 'Service accounts whose programs destroy nothing when objects wait on the standby, as NAMESPACE/NAME. Comma separated.'
    x-descriptors:
      - 'urn:alm:descriptor:com.tectonic.ui:text'
      - 'urn:alm:descriptor:label:en:Allowed Readers'
      - 'urn:alm:descriptor:label:zh:允许的读取方'
      - 'urn:alm:descriptor:label:ru:Разрешённые читатели'
      - 'urn:alm:descriptor:description:en:Service accounts whose programs destroy nothing when objects wait on the standby, as NAMESPACE/NAME. Comma separated.'
      - 'urn:alm:descriptor:description:zh:对象在备用集群上等待时，其程序不会销毁任何内容的服务账号，格式为 NAMESPACE/NAME。以逗号分隔。'
      - 'urn:alm:descriptor:description:ru:Сервисные аккаунты, программы которых ничего не удаляют, пока объекты ожидают в резервном кластере, в виде NAMESPACE/NAME. Через запятую.'
valuesTemplates:
  acp/etcd-sync: |
    global:
      registry:
        address: << .RegistryAddress | default "" | quote >>
    active_cluster_vip: << .MiConfig.active_cluster_vip | default "" | quote >>
    active_cluster_etcd_endpoints: << .MiConfig.active_cluster_etcd_endpoints | default "" | quote >>
    standby_cluster_etcd_endpoints: << .MiConfig.standby_cluster_etcd_endpoints | default "" | quote >>
    active_cluster_token_secret_ref: << .MiConfig.active_cluster_token_secret_ref | default "" | quote >>
    active_cluster_fingerprint: << .MiConfig.active_cluster_fingerprint | default "" | quote >>
    active_cluster_token: << .MiConfig.active_cluster_token | default "" | quote >>
    monitor_check_interval: << .MiConfig.monitor_check_interval | default 1 >>
    detail: << .MiConfig.detail | default false >>
    # The platform's guide posts a ModuleInfo without this field, so only an explicit false turns it off.
    workload_clusters: << ne (toString .MiConfig.workload_clusters) "false" >>
    keep_namespaces: << .MiConfig.keep_namespaces | default "" | quote >>
    block_namespaces: << .MiConfig.block_namespaces | default "" | quote >>
    run_namespaces: << .MiConfig.run_namespaces | default "" | quote >>
    allowed_readers: << .MiConfig.allowed_readers | default "" | quote >>
    # If the platform encrypts at rest, both clusters have this file.
    encryption:
      hostFile: /etc/kubernetes/encryption-provider.conf
