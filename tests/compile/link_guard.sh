#!/usr/bin/env bash
# link_guard.sh INCLUDE_DIR COMPILER [FLAG...]: files with the same mode and Asio version link; others fail and name the cause.
set -euo pipefail
compiler=("${@:2}" -std=c++20 -I"$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

mkdir asio
echo '#define ASIO_VERSION TESTED_VERSION' > asio/version.hpp
echo '#include <covey/core/config.hpp>' | tee main.cpp > other.cpp
echo 'int main() {}' >> main.cpp
"${compiler[@]}" -I. -DCOVEY_COMPILED -DTESTED_VERSION=102201 -c main.cpp

link_with() { "${compiler[@]}" -I. "$@" other.cpp main.o -o program; }

expect_error() {
    if link_with "${@:2}" 2> errors; then
        echo "FAILED: it links with ${*:2}"
        exit 1
    fi
    cat errors
    grep -q "$1" errors
}

link_with -DCOVEY_COMPILED -DTESTED_VERSION=102201
./program
expect_error COVEY_COMPILED_in_all_files_or_in_none -DTESTED_VERSION=102201
expect_error the_same_Asio_version -DCOVEY_COMPILED -DTESTED_VERSION=103600
