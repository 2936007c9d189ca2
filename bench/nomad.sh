#!/usr/bin/env bash
# nomad.sh [<instances> [<rounds>]]: prints, for each round, the microseconds from a job's submission until Nomad reports that all its
# instances run. One agent is both server and client. Its `exec` driver gives each instance namespaces, cgroups and a root with only
# BusyBox, but no network of its own, which Roost's and Swarm's instances have.
#
# Needs root, and nomad on the PATH. conda-forge has it.
set -euo pipefail
# shellcheck source=bench/common.sh
source "$(dirname "$0")/common.sh"
skip_without Nomad nomad

# Nomad's cgroups have fixed names, so this agent would disturb another one.
cgroups() { find /sys/fs/cgroup -maxdepth 2 -type d \( -name nomad -o -name nomad.slice \); }
[[ -z $(cgroups) ]] || { say "Nomad is skipped, because another Nomad has cgroups on this machine" && exit 0; }
after_isolation() { cgroups | while read -r group; do find "$group" -depth -type d -delete; done; }
isolate "$@"

INSTANCES=${1:-100} ROUNDS=${2:-5}

api() { curl --silent --fail --noproxy '*' --max-time "$TIMEOUT" "http://127.0.0.1:4646/v1/$1" "${@:2}"; }
is_ready() { [[ $(api nodes | jq '.[0] | .Status == "ready" and .Drivers.exec.Healthy') == true ]]; }
runs() { [[ $(api "job/$1/summary") == *\"Running\":$2[,\}]* ]]; }

cat >"$work/agent.hcl" <<HCL
data_dir             = "$work/data"
bind_addr            = "127.0.0.1"
disable_update_check = true
advertise {
  http = "127.0.0.1"
  rpc  = "127.0.0.1"
  serf = "127.0.0.1"
}
consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}
server {
  enabled          = true
  bootstrap_expect = 1
}
client {
  enabled           = true
  servers           = ["127.0.0.1"]
  network_interface = "lo"
  cpu_total_compute = 100000
  memory_total_mb   = 100000
  gc_max_allocs     = 100000
  chroot_env {
    "$(command -v busybox)" = "/bin/busybox"
  }
  options {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
    "driver.allowlist"     = "exec"
  }
}
HCL

submit() {
    api jobs --show-error --output /dev/null --json @- <<JSON
{"Job": {"ID": "$1", "TaskGroups": [{"Name": "bench", "Count": $INSTANCES, "EphemeralDisk": {"SizeMB": 10}, "Tasks": [{
    "Name": "main", "Driver": "exec", "Config": {"command": "/bin/busybox", "args": ["sleep", "1000000"]}, "KillSignal": "SIGKILL",
    "Resources": {"CPU": 10, "MemoryMB": 32}, "LogConfig": {"MaxFiles": 1, "MaxFileSizeMB": 1}}]}]}}
JSON
}

start nomad env TMPDIR=/run nomad agent -config "$work/agent.hcl"
await "Nomad client" is_ready
for ((round = 1; round <= ROUNDS; round++)); do
    say "Nomad starts $INSTANCES instances, round $round of $ROUNDS"
    began=$(now)
    submit "job$round"
    await "running instances" runs "job$round" "$INSTANCES"
    echo $(($(now) - began))
    api "job/job$round" --request DELETE --output /dev/null
    await "removal" runs "job$round" 0
done
