#!/usr/bin/env bash
# Runs the launchers of tools/deploy against mock ssh and Slurm commands, which run everything locally and open no connection.
set -euo pipefail
deploy=$(cd "$(dirname "$0")/../../tools/deploy" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/bin" "$work/temporary files"
export PATH=$work/bin:$PATH TMPDIR="$work/temporary files" WORK=$work

script() { { echo '#!/bin/bash' && cat; } > "$work/bin/$1" && chmod +x "$work/bin/$1"; }
expect() { [[ $1 == "$2" ]] || { printf 'got:      %s\nexpected: %s\n' "$1" "$2" && exit 1; }; }

program="ada's app=1"
script "$program" << 'END'
[[ -s $COVEY_KEY_FILE ]] && printf '<%s>' "$COVEY_NAME" "$COVEY_BIND" "$@" > "$WORK/$COVEY_ROLE"
END
arguments=($'a\tb' $'line\n' '' "it's \$HOME" '*' 'a\b&')

script ssh << 'END'
SSH_CONNECTION='::1 50000 ::1 22' exec sh -c "${*: -1}"
END
"$deploy/over-ssh" one,two "$work/bin/$program" "${arguments[@]}" < /dev/null
expect "$(< "$work/main")" "$(printf '<%s>' "$program-0" '[::1]:7400' "${arguments[@]}")"
expect "$(< "$work/serve")" "$(printf '<%s>' "$program-1" '[::1]:7400' "${arguments[@]}")"
expect "$(ls -A "$TMPDIR")" ''

# Node two dies during the first step. That kills the step unless it has --no-kill, and later steps cannot use the node.
script srun << 'END'
options=''
while [[ $1 == --* ]]; do options+="$1 " && shift; done
if [[ -e $WORK/died ]]; then needed='--nodelist=one '; else needed='--no-kill '; fi
touch "$WORK/died"
[[ $options == *"$needed"* ]] && SLURM_PROCID=0 SLURMD_NODENAME=one SLURM_LAUNCH_NODE_IPADDR=::1 exec "$@"
END
script sbcast <<< 'exec cp "$@"'
script scontrol <<< 'echo one && echo two'
script ip <<< 'echo "local ::1 dev lo src ::1 metric 0"'
job=${$}0001
SLURM_JOB_ID=$job SLURM_NNODES=2 bash "$deploy/slurm.sbatch" "$program" "${arguments[@]}"
expect "$(< "$work/main")" "$(printf '<%s>' one '[::1]:20001' "${arguments[@]}")"
[[ ! -e /tmp/covey-$job.key ]]

replicas=$(sed -n 's/^ *replicas: //p' "$deploy/kubernetes.yaml")
grep -qF "{name: COVEY_PEERS, value: \"$((replicas + 1))\"}" "$deploy/kubernetes.yaml"
