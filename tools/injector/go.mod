module etcd-sync.local/tools/injector

go 1.27.0
