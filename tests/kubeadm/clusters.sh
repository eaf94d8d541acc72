# shellcheck shell=bash
# Sets up the administrator's machine and the two clusters.

start_admin() {
  local shared="$LAB/shared"
  openssl req -x509 -newkey rsa:2048 -nodes -subj "/CN=$REGISTRY" -addext "subjectAltName=DNS:$REGISTRY" \
    -keyout "$shared/registry.key" -out "$shared/registry.crt" 2>/dev/null
  echo "key \"switch-key\" { algorithm hmac-sha256; secret \"$(openssl rand -base64 32)\"; };" >"$shared/checkout/tsig.key"
  create_disk admin admin
  power_on admin
  await on admin crane catalog "$REGISTRY"
}

# Usage: create_disk MACHINE admin|node
create_disk() {
  write_file "$1" /etc/passwd <<<"root:x:0:0::/root:/bin/bash"
  write_file "$1" /etc/group <<<"root:x:0:"
  write_file "$1" /etc/hosts <<<"127.0.0.1 localhost"
  write_file "$1" /etc/resolv.conf <<<"nameserver 10.0.0.53"
  write_file "$1" /etc/machine-id <<<"$(openssl rand -hex 16)"
  write_file "$1" /etc/ssl/certs/ca-certificates.crt <"$LAB/shared/registry.crt"
  cp -rL /etc/{os-release,protocols} "$REPOSITORY/tests/kubeadm/files/$2"/* "$LAB/$1/root/etc"
}

start_clusters() {
  local site
  create_shared_keys
  for site in site-a site-b; do
    start_cluster "$site"
  done
  for site in site-a site-b; do
    on "$site" kubectl -n kube-system rollout status deployment/coredns --timeout=5m
    sed "s/kubernetes-admin@//; s/kubernetes-admin/$site/" "$LAB/$site/root/etc/kubernetes/admin.conf" >"$LAB/shared/$site.conf"
  done
  merge_kubeconfigs
}

merge_kubeconfigs() {
  on admin env KUBECONFIG=/shared/site-a.conf:/shared/site-b.conf kubectl config view --flatten |
    write_file admin /etc/kubernetes/admin.conf
  name_roles site-a site-b
}

# The manual requires the same encryption configuration and service account key on both clusters.
create_shared_keys() {
  local directory="$LAB/kubernetes"
  mkdir -p "$directory/pki"
  openssl genrsa -out "$directory/pki/sa.key" 2048
  openssl pkey -in "$directory/pki/sa.key" -pubout -out "$directory/pki/sa.pub"
  install -m 0600 /dev/stdin "$directory/encryption-provider.conf" <<END
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers:
      - aescbc: {keys: [{name: first, secret: "$(openssl rand -base64 32)"}]}
END
}

# Usage: fill_in SITE <TEMPLATE
fill_in() {
  sed -e "s/@SITE@/$1/" -e "s/@NETWORK@/$(network_of "$1")/" -e "s/@VERSION@/$(on admin kubeadm version -o short)/" \
    -e "s/@OOM_SCORE@/$(</proc/self/oom_score_adj)/" -e "s/@OPEN_FILES@/$(ulimit -Hn)/"
}

start_cluster() {
  local site="$1"
  create_disk "$site" node
  cp -a "$LAB/kubernetes" "$LAB/$site/root/etc"
  fill_in "$site" <"$REPOSITORY/tests/kubeadm/files/node/kubeadm.yaml" | write_file "$site" /etc/kubeadm.yaml
  power_on "$site"
  connect_storage "$site"
  await on "$site" ctr version
  on "$site" kubeadm init --config /etc/kubeadm.yaml --skip-token-print >/dev/null
  # conda-forge's CoreDNS lacks the cache's option `disable`.
  on "$site" kubectl -n kube-system get configmap coredns -o yaml | sed '/disable /d' | on "$site" kubectl replace -f -
  on "$site" kubectl -n kube-system scale deployment coredns --replicas=1
}

# Gives a node the storage that both sites share. It lacks this access after every start.
connect_storage() {
  mkdir -p "$LAB/shared/storage/orders"
  on "$1" mount --bind /shared/storage /storage
}

# Defines the contexts that the manual calls primary and standby, and selects the standby.
# Usage: name_roles PRIMARY STANDBY
name_roles() {
  on admin kubectl config set-context primary --cluster="$1" --user="$1"
  on admin kubectl config set-context standby --cluster="$2" --user="$2"
  on admin kubectl config use-context standby
}

describe_clusters() {
  local site
  for site in site-a site-b; do
    init_process "$site" >/dev/null || continue
    echo "--- $site"
    tail -n 5 "$LAB/$site"/root/var/log/k*.log || true
    on "$site" kubectl --request-timeout=5s get pods -A || continue
    on "$site" kubectl --request-timeout=5s -n cpaas-system logs -l app.kubernetes.io/name=etcd-sync --tail=10 || true
  done
}
