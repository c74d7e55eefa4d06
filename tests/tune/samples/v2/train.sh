for epoch in 1 2; do
    echo "$1" > "model-$epoch"
    echo "epoch $epoch loss $((epoch == 1 ? $2 + 1 : 9))"
    sleep 1
done
