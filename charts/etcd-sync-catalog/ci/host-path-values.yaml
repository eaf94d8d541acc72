active_cluster_etcd_endpoints: http://10.0.0.1:2379
primaryName: site-a
standbyName: site-b
primary: {caSecret: "", clientSecret: ""}
standby: {certificates: secret, secret: ""}
storage: {type: hostPath, hostPath: {node: control-plane-1}}
nodeSelector: {disktype: ssd}
crds: {install: false}
networkPolicy: {enabled: false}
