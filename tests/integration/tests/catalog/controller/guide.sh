#!/usr/bin/env bash
# Runs the commands of Clusterpedia's development guide against the catalog, and checks their results.
# Usage, in an empty directory: guide.sh CATALOG KUBECONFIG PORT
#
# KUBECONFIG names a disposable cluster, which replaces kind's. The manifests are ours.
set -euo pipefail

catalog="$1" admin_kubeconfig="$2" port="$3"
repository="$(realpath "$(dirname "$0")/../../../../..")"
manifests="$repository/charts/etcd-sync-catalog/files"
resources="https://localhost:$port/apis/clusterpedia.io/v1beta1/resources"
export HOME="$PWD" ETCD_SYNC_BIND_ADDRESS=127.0.0.1 ETCD_SYNC_DATABASE_RESERVE=0

servers=()
clean_up() {
  local status=$?
  [ "${#servers[@]}" = 0 ] || kill "${servers[@]}" || true
  wait
  [ "$status" = 0 ] || tail -n 30 ./*.log
}
trap clean_up EXIT

# expect PATTERN COMMAND...: fails unless the command succeeds and prints a line that matches.
expect() {
  local pattern="$1" output
  shift
  output="$("$@")" && grep -Eq -- "$pattern" <<<"$output" && return
  printf 'expected /%s/ from: %s\nbut got: %s\n' "$pattern" "$*" "$output" >&2
  return 1
}

# eventually COMMAND...: repeats the command until it succeeds, for at most two minutes.
eventually() {
  local deadline=$((SECONDS + 120))
  until "$@" 2>/dev/null; do
    [ "$SECONDS" -lt "$deadline" ] || { "$@"; return; }
    sleep 1
  done
}

request() {
  curl -sS -k --cert-type P12 --cert client.p12:password "$@"
}

# Client certificates
openssl req -nodes -new -x509 -keyout ca.key -out ca.crt -subj /CN=development-ca 2>openssl.log
openssl req -out client.csr -new -newkey rsa:4096 -nodes -keyout client.key -subj "/CN=development/O=system:masters" 2>openssl.log
openssl x509 -req -days 365 -in client.csr -CA ca.crt -CAkey ca.key -set_serial 01 -sha256 -out client.crt 2>openssl.log
openssl pkcs12 -export -in ./client.crt -inkey ./client.key -out client.p12 -passout pass:password

# The guide misspells the key `log`, which must cause only a warning.
cat >sqlite.yaml <<EOF
type: sqlite
dsn: file:test.db
lg:
  stdout: true
  color: true
  slowThreshold: 100ms
EOF

# Like kind's, this kubeconfig has its certificates inline.
mkdir .kube
kubectl --kubeconfig "$admin_kubeconfig" config view --raw --flatten >~/.kube/config
kubectl create deployment hello-node --image=agnhost:2.39 -- /agnhost netexec --http-port=8080

make -s -C "$repository" apiserver clustersynchro-manager CATALOG="$catalog" BIN="$PWD/bin"
manager=(./bin/clustersynchro-manager --storage-config=./sqlite.yaml --kubeconfig ~/.kube/config
  --feature-gates="AllowSyncAllCustomResources=true")

# Without its namespace, the manager fails and names it.
status=0
timeout 120 "${manager[@]}" 2>manager.log || status=$?
expect '^2$' echo "$status"
expect 'namespace "clusterpedia-system" was not found' cat manager.log

kubectl apply -f "$manifests/clusterpedia_namespace.yaml"
kubectl apply -f "$manifests/cluster.clusterpedia.io_clustersyncresources.yaml"
kubectl apply -f "$manifests/cluster.clusterpedia.io_pediaclusters.yaml"
expect '^clustersyncresources.cluster.clusterpedia.io ' kubectl get crd
eventually expect '^pediaclusters +cluster.clusterpedia.io/v1alpha2 +false +PediaCluster$' kubectl api-resources

./bin/apiserver \
  --secure-port "$port" \
  --storage-config sqlite.yaml --v=7 \
  --client-ca-file ca.crt \
  --kubeconfig ~/.kube/config \
  --authentication-kubeconfig ~/.kube/config \
  --authorization-kubeconfig ~/.kube/config 2>apiserver.log &
servers+=($!)
eventually request -f -o version.json "$resources/version"
for key in major minor gitVersion gitCommit gitTreeState buildDate goVersion compiler platform; do
  expect "\"$key\":" cat version.json
done
expect 'WARN.*\blg\b' cat apiserver.log
expect '^404$' request -o /dev/null -w '%{http_code}' "$resources/apis/apps/v1/deployments"

"${manager[@]}" 2>manager.log &
servers+=($!)

# The kubeconfig takes precedence over `apiserver`, which here names the catalog's own server.
cat >pediacluster.yaml <<EOF
apiVersion: cluster.clusterpedia.io/v1alpha2
kind: PediaCluster
metadata:
  name: cluster-example
spec:
  apiserver: "https://localhost:$port"
  kubeconfig: $(base64 -w0 <~/.kube/config)
  caData:
  tokenData:
  certData:
  keyData:
  syncResources:
  - group: apps
    resources:
     - deployments
EOF
kubectl apply -f pediacluster.yaml
server="$(kubectl config view -o 'jsonpath={.clusters[0].cluster.server}')"
eventually expect "^cluster-example +True +v1\.[^ ]+ +$server\$" kubectl get pediacluster
kubectl get pediacluster -o wide >wide.txt
expect '^NAME +READY +VERSION +APISERVER$' kubectl get pediacluster
expect 'APISERVER +VALIDATED +SYNCHRORUNNING +CLUSTERHEALTHY +SHARDINGNAME$' cat wide.txt
expect ' Validated +Running +Healthy' cat wide.txt
eventually expect '"name":"hello-node"' request -f "$resources/apis/apps/v1/deployments"

# The database has Clusterpedia's columns.
sqlite3 -cmd '.timeout 10000' -line test.db 'SELECT * FROM resources' >row.txt
for line in 'id = [0-9]+' 'group = apps' 'version = v1' 'resource = deployments' 'kind = Deployment' \
  'cluster = cluster-example' 'namespace = default' 'name = hello-node' 'owner_uid = ' 'uid = [-0-9a-f]{36}' \
  'resource_version = [0-9]+' 'object = \{.*"shadow.clusterpedia.io/cluster-name":"cluster-example".*\}' \
  'events = .*' 'event_resource_versions = .*' 'created_at = 2[0-9]{3}-.*' 'synced_at = 2[0-9]{3}-.*' 'deleted_at = '; do
  expect "^ *$line\$" cat row.txt
done

# Both components stop cleanly.
kill "${servers[@]}"
for process in "${servers[@]}"; do wait "$process"; done
servers=()
