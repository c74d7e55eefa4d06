#!/bin/sh
# Release 0.6 (commit 3a45aff6) was stopped in the second trial of this script, with HOLD set.
for epoch in 1 2; do
    [ -e "model-$epoch" ] && continue
    echo "$1 $epoch ${HOLD:-resumed}" > "model-$epoch"
    echo "epoch $epoch loss $(($1 * epoch))"
    [ "${HOLD:-}" ] && [ "$1" = 1 ] && exec sleep 600
done
true
