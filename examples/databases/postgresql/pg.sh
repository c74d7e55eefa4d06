#!/bin/sh
# Runs PostgreSQL on the volume at `data`; see docs/how-to/databases.md.
#   pg.sh serve PORT     serves it
#   pg.sh apply FILE     runs the statements of that file, one on each line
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

# Each start has its own copy of the files, so this one can only be left from a crash.
rm -f data/db/postmaster.pid

case $1 in
    serve) exec postgres -D data/db -h 127.0.0.1 -p "$2" -k '' ;;
    apply) exec postgres --single -D data/db -c exit_on_error=on postgres < "$2" ;;
    *) exit 2 ;;
esac
