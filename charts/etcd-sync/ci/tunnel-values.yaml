# The primary accepts no inbound connections.
active_cluster_vip: 192.0.2.10
primary: {tunnel: true}
