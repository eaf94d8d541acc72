# shellcheck shell=bash
# The application in shop/, and what its users and its storage observe.

# The longest time from the failover command until the application serves, without the injector's own start.
export RECOVERY_SECONDS=20
# The delay in injector/templates/injector.yaml.
export INJECTOR_SECONDS=5

install_application() {
  on site-a helm install injector /test/injector --namespace injector --create-namespace --wait
  await prints sidecar on site-a kubectl run trial --image=trial --labels=app=web --dry-run=server -o yaml \
    --overrides='{"spec": {"volumes": [{"name": "page", "emptyDir": {}}]}}'
  on site-a helm install shop /test/shop --namespace shop --create-namespace --wait
  await serves site-a
  read_key site-a /registry/secrets/shop/page | grep -a '^k8s:enc:aescbc' >/dev/null
}

# Succeeds if a client of the domain gets the page from the Secret through the sidecar, and the newest order from the volume is this site's.
serves() {
  local get=(on admin curl --fail --silent --show-error --max-time 1)
  [ "$("${get[@]}" http://global.example.com:30080/)" = "Welcome" ] &&
    [ "$("${get[@]}" http://global.example.com:30081/writers | tail -n 1)" = "$1" ]
}

# Prints the time until a site serves, rounded up. Gives up after five minutes, or when the lab is removed.
seconds_until_serving() {
  local began="${EPOCHREALTIME//[!0-9]/}" deadline=$((SECONDS + 300))
  until serves "$1" 2>/dev/null; do
    [[ "$SECONDS" -lt "$deadline" && -d "$LAB" ]] || fail "the application does not serve on $1"
    sleep 0.25
  done
  echo $(((${EPOCHREALTIME//[!0-9]/} - began + 999999) / 1000000))
}

# Checks that exactly these sites have written to the volume, one after the other. Two writers at once would alternate.
check_writers() {
  local found
  found="$(uniq "$LAB/shared/storage/orders/writers" | paste -sd' ')"
  [ "$found" = "$*" ] || fail "the volume's writers were: $found. Expected: $*"
}

# Checks that the CronJob has run, and only on this site.
check_cron_job_ran_only_on() {
  await test -s "$LAB/shared/storage/reports"
  [ "$(sort -u "$LAB/shared/storage/reports")" = "$1" ] || fail "the CronJob ran on the standby"
}

application_uids() {
  on "$1" kubectl -n shop get deployment,statefulset,cronjob,service,secret,pvc -o jsonpath='{.items[*].metadata.uid}'
}
