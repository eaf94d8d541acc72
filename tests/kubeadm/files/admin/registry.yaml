version: 0.1
storage:
  filesystem: {rootdirectory: /var/lib/registry}
http:
  addr: 10.0.0.53:443
  tls: {certificate: /shared/registry.crt, key: /shared/registry.key}
