# shellcheck shell=bash
# Synchronizes two real etcds with the programs on the test's machine, configured as docs/install-hosts.md says: with its addresses, which
# exist only on the test's loopback interface, and with client certificates.

# shellcheck source=tests/packages/machine.sh
. "$(dirname "${BASH_SOURCE[0]}")/machine.sh"

etcd_tools="$("$repository/tools/build.sh" etcd-3.6 | cut -d' ' -f2-)"
credentials="$root/srv/download"
declare -A network=([primary]=10.0.0 [standby]=10.1.0) client=([primary]=client [standby]=healthcheck-client)

# Usage: create_certificate PATH_WITHOUT_SUFFIX [OPENSSL_OPTION...]
create_certificate() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj "/CN=${1##*/}" -keyout "$1.key" -out "$1.crt" \
    "${@:2}" 2>"$work/openssl.log" || fail "openssl: $(<"$work/openssl.log")"
}

# Usage: etcdctl_on primary|standby ARGUMENT...
etcdctl_on() {
  local files="$credentials/$1"
  "$etcd_tools/etcdctl" --endpoints "https://${network[$1]}.1:2379" --cacert "$files/ca.crt" \
    --cert "$files/${client[$1]}.crt" --key "$files/${client[$1]}.key" "${@:2}"
}

# Starts one member that answers at all three addresses of a cluster.
start_etcd() {
  local side="$1" files="$credentials/$1" prefix="${network[$1]}" address urls=
  local signed=(-CA "$files/ca.crt" -CAkey "$files/ca.key" -addext basicConstraints=CA:FALSE)
  mkdir "$files"
  create_certificate "$files/ca"
  create_certificate "$files/server" "${signed[@]}" -addext "subjectAltName=IP:$prefix.1,IP:$prefix.2,IP:$prefix.3"
  create_certificate "$files/${client[$side]}" "${signed[@]}" -addext extendedKeyUsage=clientAuth
  for address in "$prefix".{1,2,3}; do
    ip address add "$address/32" dev lo
    urls+="${urls:+,}https://$address:2379"
  done
  "$etcd_tools/etcd" --name "$side" --data-dir "$work/$side" --log-level error --listen-client-urls "$urls" --advertise-client-urls "$urls" \
    --listen-peer-urls "http://$prefix.1:2380" --initial-advertise-peer-urls "http://$prefix.1:2380" \
    --initial-cluster "$side=http://$prefix.1:2380" --client-cert-auth --trusted-ca-file "$files/ca.crt" \
    --cert-file "$files/server.crt" --key-file "$files/server.key" >"$work/$side.log" 2>&1 &
  eventually "the $side's etcd" etcdctl_on "$side" endpoint health
}

# Usage: put_config_map NAME VALUE
put_config_map() {
  etcdctl_on primary put "/registry/configmaps/apps/$1" \
    "{\"kind\":\"ConfigMap\",\"apiVersion\":\"v1\",\"metadata\":{\"name\":\"$1\",\"namespace\":\"apps\",\"uid\":\"uid-$1\"},\"data\":{\"value\":\"$2\"}}" \
    >/dev/null
}

# Compares with etcdctl, so that the result does not depend on the programs under test. The argument is the expected number of keys.
standby_equals_primary() {
  local primary standby
  primary="$(etcdctl_on primary get --prefix /registry/)" && standby="$(etcdctl_on standby get --prefix /registry/)" &&
    diff <(echo "$primary") <(echo "$standby") && [ "$(grep -c ^/registry/ <<<"$standby")" = "$1" ]
}

# Runs a unit's ExecStart as its User and Group. No systemd runs here, so the unit's other restrictions do not apply.
start_unit() {
  local unit="$1" command
  read -ra command < <(sed -n 's/^ExecStart=//p' "$unit")
  on_machine setpriv --reuid "$(sed -n 's/^User=//p' "$unit")" --regid "$(sed -n 's/^Group=//p' "$unit")" --clear-groups --no-new-privs \
    "${command[@]}" >"$work/${unit##*/}.log" 2>&1 &
}

# The argument is the directory with the units.
assert_synchronizes() {
  local units="$1" number
  trap '[ $? = 0 ] || tail -n 15 "$work"/*.log >&2' EXIT
  start_etcd primary
  start_etcd standby
  for number in {1..20}; do put_config_map "map-$number" first; done
  cat >"$credentials/encryption-provider.conf" <<END
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{aescbc: {keys: [{name: key, secret: "$(openssl rand -base64 32)"}]}}, {identity: {}}]}]
END
  follow_instructions Configure

  start_unit "$units/etcd-sync.service"
  start_unit "$units/etcd-sync-monitor.service"
  eventually "the first sync" standby_equals_primary 20

  put_config_map map-1 second
  put_config_map map-21 first
  etcdctl_on primary del /registry/configmaps/apps/map-2 >/dev/null
  etcdctl_on primary del /registry/configmaps/apps/map-3 >/dev/null
  eventually "an update, a creation and two deletions" standby_equals_primary 19

  on_machine etcd-sync check --config /etc/etcd-sync/config.yaml >"$work/check.log" 2>&1 || fail "etcd-sync check reports no consistency"
  eventually "the monitor" curl -fsS 'http://127.0.0.1:8081/check?fail=1'
  assert_contains "the monitor's report" "$(curl -fsS http://127.0.0.1:8081/check)" "LOCAL ETCD missed keys: 0"
  assert_equal "the dashboard's script" "$(curl -fsS http://127.0.0.1:8081/assets/app.js)" "$(<"$repository/monitor/assets/app.js")"
}
