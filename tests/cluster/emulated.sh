#!/usr/bin/env bash
# usage: emulated.sh NATIVE_BIN FOREIGN_BIN EMULATOR...
# Runs the demo's two jobs as built for another processor, launcher included, and compares their results with those of the native
# programs. A peer of the first job is killed.
set -euo pipefail
native=$1 foreign=$2 emulator=("$(command -v "$3")" "${@:4}")
work=$(mktemp -d)
job=''
trap '[[ -z $job ]] || kill "$job"; rm -rf "$work"' EXIT
launch=("${emulator[@]}" "$foreign/peerd-run" -n 4 --threads 1 "${emulator[@]}")

numbers=(20000000 12)
expected=$("$native/peerd-run" -n 1 "$native/collatz" "${numbers[@]}" | grep '^longest: ')
"${launch[@]}" "$foreign/collatz" "${numbers[@]}" > "$work/collatz" &
job=$!
for ((i = 0; i < 1200; ++i)); do
    if grep -q '^started$' "$work/collatz"; then break; fi
    kill -0 "$job"
    sleep 0.1
done
read -r _ _ worker < <(grep '^worker: ' "$work/collatz")
grep -qaF "$foreign/collatz" "/proc/$worker/cmdline"
kill -KILL "$worker"
wait "$job"
job=''
grep -xF "$expected" "$work/collatz"

texts=$(dirname "$0")/../../docs
"${launch[@]}" "$foreign/wordcount" --counts "$work/foreign" "$texts" > /dev/null
"$native/wordcount" --serial --counts "$work/native" "$texts" > /dev/null
[[ -s $work/native ]]
cmp "$work/foreign" "$work/native"
echo "ok: both jobs give the native results"
