#!/usr/bin/env bash
# Builds the pinned test programs once, outside the tree, and prints one line for each: NAME-VERSION DIRECTORY.
# Usage: tools/build.sh [NAME | NAME-VERSION]...     (a name alone means all its versions; default: everything)
#
# Programs that import client-go share a Go module, and so compile it once: kubernetes-1.36/ also has kwok, the informer, the
# pool operator and cert-manager, helm/ has both Helms and promtool, and controllers/ has Cluster API and Flux.
set -euo pipefail
cd "$(dirname "$0")"

tools=(etcd-3.6 etcd-3.5 etcd-3.7 etcd-3.5.21 etcd-3.6.5 demo-etcd-3.6
  kubernetes-1.34 kubernetes-1.31 kubernetes-1.36 kubernetes-1.37 kubeadm-1.34 coredns-1 injector-1 k3s-1.35
  kwok-0.8 informer-0.36 pool-operator-0.36 cert-manager-1.21 helm-4.3 helm-3.22 prometheus-0.315 go-template-1
  kubeconform-0.8 crds-1 testdata-1 schema-1 toxiproxy-2.12 cluster-api-1.14 flux-1.9 argocd-3.4 pod-identity-webhook-0.6
  crane-0.22 actionlint-1.7 cargo-nextest-0.9.132 cargo-deny-0.19.0 mdbook-0.5.2)

cache="${ETCD_SYNC_TOOLS_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/etcd-sync/tools}"

pinned_version() { (cd "$1" && go list -m -f '{{.Version}}' "$2"); }

# Built next to its target and renamed, so that an interrupted build never leaves half a program.
# Usage: [with_cgo=1] build_program MODULE_DIR PACKAGE TARGET [GO_BUILD_FLAG...]
build_program() {
  local module="$1" package="$2" target="$3" compiler
  shift 3
  [ -x "$target" ] && return
  echo "building $(basename "$target") (once, into $(dirname "$target"))" >&2
  mkdir -p "$(dirname "$target")"
  # Compiling these is most of a first run. Nobody debugs them, and only the servers of many tests need the speed that inlining gives.
  case "$module" in
    etcd-* | kubernetes-1.3[46] | toxiproxy) compiler="-dwarf=false" ;;
    *) compiler="-dwarf=false -l" ;;
  esac
  (cd "$module" && CGO_ENABLED="${with_cgo:-0}" GOGC=300 go build -trimpath -gcflags "all=$compiler" "$@" -o "$target.$$" "$package")
  mv "$target.$$" "$target"
}

# Programs already on PATH are used if all three have exactly the pinned version.
on_path_at() {
  local version="${1#v}" program
  for program in etcd etcdctl etcdutl; do
    command -v "$program" >/dev/null || return 1
  done
  etcd --version | grep -qx "etcd Version: $version" &&
    etcdctl version | grep -qx "etcdctl version: $version" &&
    etcdutl version | grep -qx "etcdutl version: $version"
}

build_etcd() {
  local line="$1" version dir program package
  version="$(pinned_version "etcd-$line" go.etcd.io/etcd/server/v3)"
  if on_path_at "$version"; then
    echo "etcd-$line $(dirname "$(command -v etcd)")"
    return
  fi
  dir="$cache/etcd-$version"
  for program in etcd:server etcdctl:etcdctl etcdutl:etcdutl; do
    package="${program#*:}" program="${program%%:*}"
    build_program "etcd-$line" "go.etcd.io/etcd/$package/v3" "$dir/$program"
  done
  echo "etcd-$line $dir"
}

# The demo needs no etcdutl and no speed, so its etcd is built without optimization. The tests' etcd is used if it is built.
build_demo_etcd() {
  local line="$1" dir flags=(-gcflags "all=-N -l -dwarf=false" -ldflags "-s -w")
  dir="$cache/etcd-$(pinned_version "etcd-$line" go.etcd.io/etcd/server/v3)"
  if [ ! -x "$dir/etcd" ] || [ ! -x "$dir/etcdctl" ]; then
    dir="$dir-unoptimized"
    build_program "etcd-$line" go.etcd.io/etcd/server/v3 "$dir/etcd" "${flags[@]}"
    build_program "etcd-$line" go.etcd.io/etcd/etcdctl/v3 "$dir/etcdctl" "${flags[@]}"
  fi
  echo "demo-etcd-$line $dir"
}

# The version is stamped as a release build does it; without it a server calls itself v0.0.0-master.
# Usage: build_kubernetes_programs LINE DIRECTORY PROGRAM...
build_kubernetes_programs() {
  local line="$1" dir="$2" version program stamp=k8s.io/component-base/version
  version="$(pinned_version "kubernetes-$line" k8s.io/kubernetes)"
  for program in "${@:3}"; do
    build_program "kubernetes-$line" "k8s.io/kubernetes/cmd/$program" "$dir/$program" \
      -ldflags "-s -w -X $stamp.gitVersion=$version -X $stamp.gitMajor=${line%.*} -X $stamp.gitMinor=${line#*.} -X $stamp.gitTreeState=clean"
  done
}

# Programs that conda-forge has not supplied are built from source.
build_kubernetes() {
  local line="$1" dir
  dir="$(ready_kubernetes "$line")"
  build_kubernetes_programs "$line" "$dir" kube-apiserver kube-controller-manager kubectl
  build_objects "$line" "$dir"
  echo "kubernetes-$line $dir"
}

# The patch releases of Kubernetes that conda-forge has, by release line.
declare -A conda_kubernetes=([1.34]=1.34.3)

# Prints the directory for the programs of a release line: that of conda-forge's builds if they can be installed, and
# otherwise that of the pinned source.
ready_kubernetes() {
  local version="${conda_kubernetes[$1]:-}" dir
  dir="$cache/kubernetes-conda-$version"
  if [ -n "$version" ] && { [ -d "$dir" ] || from_conda_forge "$dir" kubernetes-{server,node,client}="$version"; }; then
    echo "$dir/bin"
  else
    echo "$cache/kubernetes-$(pinned_version "kubernetes-$1" k8s.io/kubernetes)"
  fi
}

# Our own program, which prints an object of every kind from Kubernetes' test data. It is built with data.go alone, because the
# rest of that package and its CRD fixtures import the whole API server.
build_objects() {
  local module="kubernetes-$1" dir="$2" sources="$2/objects-sources.$$"
  [ -x "$dir/objects" ] && return
  mkdir -p "$sources"
  sed -e 's/^package etcd$/package main/' -e '\|/fixtures"$|d' -e 's/fixtures\.AllowAllSchema()/nil/' \
    "$(module_source "$module" k8s.io/kubernetes)/test/integration/etcd/data.go" >"$sources/data.go"
  sed -e '\|/integration/etcd"$|d' -e 's/etcd\.Get/Get/' kubernetes-1.36/objects/main.go >"$sources/main.go"
  (cd "$module" && CGO_ENABLED=0 go build -gcflags "all=-N -l -dwarf=false" -o "$sources/objects" "$sources"/*.go)
  mv "$sources/objects" "$dir/objects"
  rm -r "$sources"
}

build_kwok() {
  local line="$1" version dir
  version="$(pinned_version kubernetes-1.36 sigs.k8s.io/kwok)"
  dir="$cache/kwok-$version"
  build_program kubernetes-1.36 sigs.k8s.io/kwok/cmd/kwok "$dir/kwok" -ldflags "-s -w -X sigs.k8s.io/kwok/pkg/consts.Version=$version"
  echo "kwok-$line $dir"
}

# Rules and their tests need no service discovery, and without it the build is much smaller. helm/go.mod needs the tag, too:
# after changing a version there, run `go list -mod=mod -tags remove_all_sd -deps tool`, not `go mod tidy`.
build_prometheus() {
  local line="$1" version dir
  version="$(pinned_version helm github.com/prometheus/prometheus)"
  dir="$cache/prometheus-$version"
  build_program helm github.com/prometheus/prometheus/cmd/promtool "$dir/promtool" -tags remove_all_sd \
    -ldflags "-s -w -X github.com/prometheus/common/version.Version=${version#v}"
  echo "prometheus-$line $dir"
}

build_helm() {
  local line="$1" module version dir
  module="helm.sh/helm/v${line%.*}"
  version="$(pinned_version helm "$module")"
  dir="$cache/helm-$version"
  build_program helm "$module/cmd/helm" "$dir/helm" -ldflags "-s -w -X $module/internal/version.version=$version"
  echo "helm-$line $dir"
}

# Our own program. Helm's module pins and compiles its libraries.
build_go_template() {
  local dir
  dir="$cache/go-template-$(cat go-template/main.go helm/go.sum | sha256sum | cut -c1-12)"
  build_program helm ../go-template/main.go "$dir/go-template" -ldflags "-s -w"
  echo "go-template-1 $dir"
}

build_kubeconform() {
  local line="$1" version dir
  version="$(pinned_version kubeconform github.com/yannh/kubeconform)"
  dir="$cache/kubeconform-$version"
  build_program kubeconform github.com/yannh/kubeconform/cmd/kubeconform "$dir/kubeconform" -ldflags "-s -w -X main.version=$version"
  echo "kubeconform-$line $dir"
}

build_toxiproxy() {
  local line="$1" version dir
  version="$(pinned_version toxiproxy github.com/Shopify/toxiproxy/v2)"
  dir="$cache/toxiproxy-$version"
  build_program toxiproxy github.com/Shopify/toxiproxy/v2/cmd/server "$dir/toxiproxy-server" -ldflags "-s -w -X github.com/Shopify/toxiproxy/v2.Version=${version#v}"
  echo "toxiproxy-$line $dir"
}

# Our own program: built again when its source changes.
build_injector() {
  local dir
  dir="$cache/injector-$(sha256sum <injector/main.go | cut -c1-12)"
  build_program injector . "$dir/injector" -ldflags "-s -w"
  echo "injector-$1 $dir"
}

build_pod_identity_webhook() {
  local module=github.com/aws/amazon-eks-pod-identity-webhook dir
  dir="$cache/pod-identity-webhook-$(pinned_version pod-identity-webhook "$module")"
  build_program pod-identity-webhook "$module" "$dir/pod-identity-webhook" -ldflags "-s -w"
  echo "pod-identity-webhook-$1 $dir"
}

# For a module's cmd/NAME that needs no version stamp.
build_command() {
  local name="$1" line="$2" module="$3" dir
  dir="$cache/$name-$(pinned_version "$name" "$module")"
  build_program "$name" "$module/cmd/$name" "$dir/$name" -ldflags "-s -w"
  echo "$name-$line $dir"
}

# Our own program: built again when its source changes.
build_informer() {
  local line="$1" dir
  dir="$cache/informer-$(cat kubernetes-1.36/{informer/main.go,go.sum} | sha256sum | cut -c1-12)"
  build_program kubernetes-1.36 ./informer "$dir/informer" -ldflags "-s -w"
  echo "informer-$line $dir"
}

# Our own program: built again when its source changes.
build_pool_operator() {
  local line="$1" dir
  dir="$cache/pool-operator-$(cat kubernetes-1.36/{pool-operator/main.go,go.sum} | sha256sum | cut -c1-12)"
  build_program kubernetes-1.36 ./pool-operator "$dir/pool-operator" -ldflags "-s -w"
  echo "pool-operator-$line $dir"
}

# Our own program over the module's packages, and beside it the definitions of its kinds.
build_cert_manager() {
  local line="$1" version source dir
  version="$(pinned_version kubernetes-1.36 github.com/cert-manager/cert-manager)"
  dir="$cache/cert-manager-$version-$(cat kubernetes-1.36/{cert-manager/main.go,go.sum} | sha256sum | cut -c1-12)"
  if [ ! -x "$dir/cert-manager" ]; then
    source="$(cd kubernetes-1.36 && go mod download github.com/cert-manager/cert-manager && go list -m -f '{{.Dir}}' github.com/cert-manager/cert-manager)"
    mkdir -p "$dir/crds"
    install -m 0644 "$source"/deploy/crds/*.yaml "$dir/crds"
  fi
  build_program kubernetes-1.36 ./cert-manager "$dir/cert-manager" -ldflags "-s -w"
  echo "cert-manager-$line $dir"
}

# Prints the source directory of a pinned module, or of MODULE@VERSION.
# Usage: module_source MODULE_DIR MODULE
module_source() { (cd "$1" && go mod download -json "$2" | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p'); }

# Cluster API's core manager without optimization, and beside it its CRDs and webhooks.
# After changing a version in controllers/go.mod, run `go list -mod=mod -deps tool`, not `go mod tidy`.
build_cluster_api() {
  local line="$1" module=sigs.k8s.io/cluster-api source dir
  dir="$cache/cluster-api-$(pinned_version controllers "$module")"
  if [ ! -x "$dir/cluster-api" ]; then
    source="$(module_source controllers "$module")"
    install -D -m 0644 -t "$dir/crds" "$source"/core/config/crd/bases/*.yaml
    install -m 0644 "$source/core/config/webhook/manifests.yaml" "$dir/webhooks.yaml"
  fi
  build_program controllers "$module/core" "$dir/cluster-api" -gcflags "all=-N -l -dwarf=false" -ldflags "-s -w"
  echo "cluster-api-$line $dir"
}

# Flux's kustomize-controller without optimization, and beside it the CRDs that it watches.
build_flux() {
  local line="$1" module=github.com/fluxcd/kustomize-controller sources=github.com/fluxcd/source-controller source dir
  dir="$cache/flux-$(pinned_version controllers "$module")"
  if [ ! -x "$dir/kustomize-controller" ]; then
    for source in "$module" "$sources@$(pinned_version controllers "$sources/api")"; do
      source="$(module_source controllers "$source")"
      install -D -m 0644 -t "$dir/crds" "$source"/config/crd/bases/*.yaml
    done
  fi
  build_program controllers "$module" "$dir/kustomize-controller" -gcflags "all=-N -l -dwarf=false" -ldflags "-s -w"
  echo "flux-$line $dir"
}

# Nothing is built: the CRDs of other projects' kinds that the chart may render, as these projects publish them.
build_crds() {
  local prometheus cert_manager dir
  prometheus="$(module_source crds github.com/prometheus-operator/prometheus-operator)"
  cert_manager="$(module_source crds github.com/cert-manager/cert-manager)"
  dir="$cache/crds-$(basename "$prometheus")-$(basename "$cert_manager")"
  if [ ! -d "$dir" ]; then
    mkdir -p "$dir.$$"
    install -m 0644 "$prometheus"/example/prometheus-operator-crd/monitoring.coreos.com_{servicemonitors,prometheusrules}.yaml "$dir.$$"
    install -m 0644 "$cert_manager/deploy/crds/cert-manager.io_certificates.yaml" "$dir.$$"
    mv "$dir.$$" "$dir"
  fi
  echo "crds-1 $dir"
}

# Nothing is built: the sample objects of k8s.io/api in protobuf and JSON, in one directory for each Kubernetes release.
build_testdata() {
  local dir module source
  dir="$cache/testdata-$(cat kubernetes-1.*/go.mod | sha256sum | cut -c1-12)"
  if [ ! -d "$dir" ]; then
    for module in kubernetes-1.*; do
      source="$(cd "$module" && go mod download k8s.io/api && go list -m -f '{{.Dir}}' k8s.io/api)"
      install -D -m 0644 -t "$dir.$$/${module#kubernetes-}" "$source"/testdata/HEAD/*.{pb,json}
    done
    mv "$dir.$$" "$dir"
  fi
  echo "testdata-1 $dir"
}

# The catalog's protobuf field table. Its generator runs once with each Kubernetes release, the oldest first.
build_schema() {
  local dir module table=/dev/null
  dir="$cache/schema-$(cat kubernetes-schema/main.go kubernetes-1.*/go.mod | sha256sum | cut -c1-12)"
  if [ ! -f "$dir/fields.txt" ]; then
    for module in kubernetes-1.*; do
      build_program "$module" ../kubernetes-schema/main.go "$dir/$module" -ldflags "-s -w"
      "$dir/$module" <"$table" >"$dir/$module.$$.txt"
      table="$dir/$module.$$.txt"
    done
    mv "$table" "$dir/fields.txt"
  fi
  echo "schema-1 $dir"
}

# Installs ready builds into the new directory, below bin/. Fails if micromamba is missing or cannot get them.
# Usage: from_conda_forge DIRECTORY PACKAGE...
from_conda_forge() {
  local dir="$1"
  shift
  if ! { command -v micromamba && micromamba create -q -y -p "$dir.$$" --override-channels -c conda-forge "$@"; } >/dev/null; then
    rm -rf "$dir.$$"
    return 1
  fi
  # Another process may have been faster.
  mv -T "$dir.$$" "$dir" 2>/dev/null || rm -rf "$dir.$$"
}

# All programs of a kubeadm node.
build_kubeadm() {
  local line="$1" dir
  dir="$(ready_kubernetes "$line")"
  build_kubernetes_programs "$line" "$dir" kubeadm kubelet kubectl kube-{apiserver,controller-manager,scheduler,proxy}
  echo "kubeadm-$line $dir"
}

# The server, without containerd and without the charts of its add-ons. It refuses to start unless it knows Go's version.
build_k3s() {
  local line="$1" module=github.com/k3s-io/k3s dir version stamps
  dir="$cache/k3s-$(pinned_version k3s "$module")"
  if [ ! -x "$dir/k3s" ]; then
    mkdir -p "$dir"
    cp -rT --no-preserve=mode "$(module_source k3s "$module")" "$dir/source"
    cp -rT "$dir/source/manifests" "$dir/source/pkg/deploy/embed"
    version="$(pinned_version "$dir/source" k8s.io/kubernetes)+k3s1"
    stamps="-X $module/pkg/version.Version=$version -X $module/pkg/version.UpstreamGolang=$(go env GOVERSION)"
    stamps+=" -X k8s.io/component-base/version.gitVersion=$version -X k8s.io/client-go/pkg/version.gitVersion=$version"
    with_cgo=1 CGO_CFLAGS=-O0 build_program "$dir/source" ./cmd/server "$dir/k3s" -gcflags "all=-l -dwarf=false" -ldflags "-s -w $stamps" \
      -tags "netgo osusergo providerless urfave_cli_no_docs no_cri_dockerd sqlite_omit_load_extension"
    rm -r "$dir/source"
  fi
  echo "k3s-$line $dir"
}

build_coredns() {
  local dir="$cache/coredns-$1"
  [ -x "$dir/bin/coredns" ] || from_conda_forge "$dir" "coredns=$1" ||
    CGO_ENABLED=0 GOBIN="$dir/bin" go install github.com/coredns/coredns@v1.13.2
  echo "coredns-$1 $dir/bin"
}

# The command-line program of Argo CD also contains its servers.
build_argocd() {
  local version=3.4.3 dir
  dir="$cache/argocd-$version"
  [ -x "$dir/bin/argocd" ] || from_conda_forge "$dir" "argocd-cli=$version" ||
    { echo "tools/build.sh: cannot get argocd-cli from conda-forge; install micromamba and run again" >&2; exit 2; }
  echo "argocd-$1 $dir/bin"
}

# Takes conda-forge's build of a Rust program if micromamba can get it, which saves minutes. Otherwise builds it from source.
build_rust_program() {
  local name="$1" version="$2" dir="$cache/$1-$2"
  if [ ! -x "$dir/bin/$name" ]; then
    echo "installing $name (once, into $dir)" >&2
    rm -rf "$dir"
    if ! from_conda_forge "$dir" "$name=$version"; then
      CARGO_PROFILE_DEV_DEBUG=false cargo install --locked --debug --root "$dir.$$" "$name@$version" >&2
      mv "$dir.$$" "$dir"
    fi
  fi
  echo "$name-$version $dir/bin"
}

build() {
  local name="${1%-*}" line="${1##*-}"
  [[ "$name" == cargo-* || "$name" == mdbook ]] || command -v go >/dev/null ||
    { echo "tools/build.sh: Go is missing; install Go 1.27 or newer from https://go.dev/dl and run again" >&2; exit 2; }
  case "$name" in
    crane) build_command crane "$line" github.com/google/go-containerregistry ;;
    actionlint) build_command actionlint "$line" github.com/rhysd/actionlint ;;
    cargo-* | mdbook) build_rust_program "$name" "$line" ;;
    *) "build_${name//-/_}" "$line" ;;
  esac
}

[ $# -gt 0 ] || set -- "${tools[@]}"
for wanted in "$@"; do
  found=
  for tool in "${tools[@]}"; do
    [ "$wanted" = "$tool" ] || [ "$wanted" = "${tool%-*}" ] || continue
    build "$tool"
    found=1
  done
  [ -n "$found" ] || { echo "tools/build.sh: unknown tool: $wanted. Choose from: ${tools[*]}" >&2; exit 2; }
done
