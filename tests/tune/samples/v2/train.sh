#!/bin/sh
# With "$2" = 1, it is pruned after a better first epoch.
for epoch in 1 2; do
    echo "$1" > "model-$epoch"
    echo "epoch $epoch loss $((epoch == 1 ? 2 - $2 : 8 + $2))"
done
[ "$2" = 0 ] || exec sleep 600
