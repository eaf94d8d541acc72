# shellcheck shell=bash
# KEEP=1: leaves the pair running for the user.

# Writes the file env.sh, which prepares another shell for the suggested commands.
# Usage: write_environment SITE_A_URL SITE_B_URL
write_environment() {
  cat >env.sh <<END
unset \$(env | grep -oE '^ETCD(CTL)?_[A-Z0-9_]*') NO_PROXY
cd ${PWD@Q}
export PATH="\$PWD/bin:\$PATH" ETCD_SYNC_CONFIG="\$PWD/etcd-sync.yaml" ETCD_SYNC_JOURNAL_FOLDER="\$PWD/journals"
export SITE_A=$1 SITE_B=$2 no_proxy=127.0.0.1
END
}

has_load() {
  [ "$(count_keys "$1" /shop/carts/)" -gt 0 ]
}

# Starts the load, prints what to try, and waits for a signal.
# Usage: keep_running LOAD_PROGRAM SITE_A_URL SITE_B_URL MONITOR_ADDRESS
keep_running() {
  local load="$1" site_a="$2" site_b="$3" monitor="$4"
  write_environment "$site_a" "$site_b"
  start_group "$load" "$site_a" "$site_b" 2>load.log
  wait_until "the load reaches the standby" has_load "$site_a"
  cat <<END

The pair keeps running, with a steady load on /shop/carts/. site-b is the primary.
Open the dashboard at http://$monitor/ and try these commands in another terminal:

   source $(printf %q "$PWD/env.sh")
   etcd-sync status                                    # the roles, the lag and the next steps
   curl http://$monitor/check                   # the monitor's comparison
   etcdctl --endpoints \$SITE_A del /shop/orders/1      # damage the standby
   etcdctl --endpoints \$SITE_A get /shop/orders/1      # the synchronizer repairs it within seconds
   etcd-sync rewind list --limit 5                     # the latest changes in the undo log
   etcd-sync preflight                                 # checks that a switch would work
   etcd-sync switchover                                # makes site-a the primary again, without loss
   etcd-sync rejoin                                    # then makes site-b its standby

The switchover asks you to stop the writers. The load pauses by itself, so answer "stopped".
Press Ctrl-C to stop everything and remove $PWD.
END
  # The user may kill any of the programs to see what happens, so this waits for all of them.
  wait
}
