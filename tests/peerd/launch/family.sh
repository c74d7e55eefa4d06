#!/bin/bash
# family.sh PREFIX: a wrapper that dies at once on SIGTERM, and exits when PREFIX.exit appears. Each child writes its pid to
# PREFIX.NAME.pid, and keeps the output pipes open. All end by themselves after some minutes.
prefix=$1
if [[ ${2:-} ]]; then
    if [[ $2 == deaf ]]; then trap '' TERM; else trap 'sleep 0.2 && echo saved && : > "$prefix.$2.saved"; exit' TERM; fi
    echo $$ > "$prefix.$2.pid"
    for _ in {1..600}; do sleep 0.5 & wait $!; done
    exit
fi
[[ ${COVEY_ROLE:-} != serve ]] || prefix+=-worker
if [[ -e $prefix.exit ]]; then exit 1; fi
bash "$0" "$prefix" plain &
bash "$0" "$prefix" stopped &
env -i PATH="$PATH" setsid bash "$0" "$prefix" session &
(setsid bash "$0" "$prefix" deaf &)
if [[ ${PORT:-} ]]; then
    "$PYTHON" -m http.server --bind 127.0.0.1 "$PORT" &
elif [[ ${COVEY_READY_FD:-} ]]; then
    echo unused >&"$COVEY_READY_FD"
fi
for _ in {1..3000}; do
    if [[ -e $prefix.exit ]]; then exit 7; fi
    sleep 0.1
done
