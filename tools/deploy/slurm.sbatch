#!/bin/bash
# One job of Slurm: one peer on each node, the first of them the main peer.
#
#   sbatch --nodes=8 tools/deploy/slurm.sbatch build/release/bin/wordcount /data
#
# The program is where every node sees it. Nodes reach each other, TCP and UDP. When a node dies the job goes on, unless it is the first.
#
# Tested with Slurm 22.05 of Debian 12 on two nodes, of which none died. Node failure is tested only with mock Slurm commands.
#SBATCH --job-name=covey
#SBATCH --ntasks-per-node=1
#SBATCH --exclusive
#SBATCH --no-kill
set -euo pipefail
(($#)) || { echo "usage: sbatch --nodes=N $0 PROGRAM [ARGUMENTS]" >&2; exit 2; }

# A key for this job alone, as peerd keygen makes them, on every node; gone when the job ends.
export COVEY_KEY_FILE=/tmp/covey-$SLURM_JOB_ID.key
made=$(mktemp)
clean_up() {
    rm -f "$made"
    if srun --immediate=10 --ntasks-per-node=1 rm -f "$COVEY_KEY_FILE"; then return; fi
    # A step on all nodes cannot start after one has died.
    for node in $(scontrol show hostnames); do
        srun --immediate=10 --nodes=1 --ntasks=1 --nodelist="$node" rm -f "$COVEY_KEY_FILE" || true
    done
}
trap clean_up EXIT
od -An -v -N32 -tx1 /dev/urandom | tr -d ' \n' > "$made"
sbcast --force --preserve "$made" "$COVEY_KEY_FILE"

# srun tells each task where it was started from, which is the first node. Its own address is the one that it has on the way there.
export COVEY_PEERS=$SLURM_NNODES COVEY_PORT=$((20000 + SLURM_JOB_ID % 10000))
# Steps do not inherit --no-kill from the job.
# shellcheck disable=SC2016  # expanded on the nodes
srun --no-kill --kill-on-bad-exit=0 bash -c '
    own=$(ip -o route get "$SLURM_LAUNCH_NODE_IPADDR" | sed "s/.* src \([^ ]*\).*/\1/")
    first=$SLURM_LAUNCH_NODE_IPADDR
    if [[ $first == *:* ]]; then first=[$first] own=[$own]; fi
    export COVEY_NAME=$SLURMD_NODENAME COVEY_BIND=$own:$COVEY_PORT
    if ((SLURM_PROCID == 0)); then
        export COVEY_ROLE=main
    else
        export COVEY_ROLE=serve COVEY_JOIN=$first:$COVEY_PORT
    fi
    exec "$@"' bash "$@"
