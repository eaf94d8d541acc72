# The defaults.
active_cluster_vip: 192.0.2.10
primaryName: site-a
standbyName: site-b
