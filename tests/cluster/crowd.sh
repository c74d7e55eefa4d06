#!/usr/bin/env bash
# usage: crowd.sh BIN PEERS SECONDS KILLS
# Runs programs/crowd.cpp, and also fails if a peer blames a firewall or hears of its own death.
set -euo pipefail
log=$(mktemp)
trap 'rm -f "$log"' EXIT
"$1/peerd-run" -n "$2" --threads 1 "$1/cluster_crowd" "$3" "$4" 2>&1 | tee "$log"
grep -q "^$2 peers finished .* survived $4 kills" "$log"
if grep -E 'open its port|firewall|this peer was declared dead' "$log"; then exit 1; fi
