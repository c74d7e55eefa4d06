#!/bin/sh
# Runs PostgreSQL on the volume at `data`; see examples/databases/README.md.
#   pg.sh serve PORT     serves it
#   pg.sh apply FILE     runs the SQL of that file in one transaction, which an error rolls back
set -eu

# PostgreSQL refuses to run as root, and a volume keeps no owners.
if [ "$(id -u)" = 0 ]; then
    chown -R 65534:65534 data
    exec setpriv --reuid=65534 --regid=65534 --clear-groups sh "$0" "$@"
fi

if [ ! -e data/db ]; then
    rm -rf data/new
    initdb --username=postgres --auth=trust --encoding=UTF8 --no-locale --no-instructions data/new
    mv data/new data/db
fi

# Starts a server that only this user can reach, and stops it before the job commits the volume.
apply() {
    sockets=$(mktemp -d /tmp/pg.XXXXXX)
    postgres -D data/db -h '' -p 5432 -k "$sockets" &
    server=$!
    trap 'kill -INT $server; wait $server; rm -r "$sockets"' EXIT
    trap 'exit 143' TERM
    export PGHOST="$sockets" PGPORT=5432 PGUSER=postgres PGDATABASE=postgres
    until pg_isready --quiet; do
        kill -0 $server
        sleep 0.1
    done
    psql --no-psqlrc --single-transaction --set ON_ERROR_STOP=1 --file "$1"
}

case $1 in
    serve) exec postgres -D data/db -h 127.0.0.1 -p "$2" -k '' ;;
    apply) apply "$2" ;;
    *) exit 2 ;;
esac
