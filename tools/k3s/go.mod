// k3s replaces Kubernetes, etcd and containerd with its own forks, so tools/build.sh builds it in a copy of its module, which go.sum
// pins. Renew it with `go get MODULE@VERSION && go mod download MODULE`, not with tidy.
module etcd-sync.local/tools/k3s

go 1.27.0

require github.com/k3s-io/k3s v1.35.1-0.20260211145931-c5b158798933
