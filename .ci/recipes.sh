# shellcheck shell=bash
# The longer commands of the long suites in suites.ini.
: "${top:?source steps.sh first}"

# with_toolchain NAME COMMAND...: runs the command in a copy of the sources, with the compiler that toolchain_NAME selects.
with_toolchain() {
    local copy=$top/build/matrix/$1
    need rsync "copies the sources" have rsync
    need_to_build
    install_missing
    mkdir -p "$copy"
    rsync -a --delete --exclude=/build --exclude=/.git ./ "$copy" && "toolchain_$1" && cd "$copy" && "${@:2}"
}

toolchain_default() { :; }
toolchain_clang() {
    need clang-22 "the compiler of this suite" have clang++-22
    install_missing
    export CXX=clang++-22
}
toolchain_libcxx() {
    need libc++-22-dev,libc++abi-22-dev "the standard library of this suite" test -d /usr/lib/llvm-22/include/c++/v1
    toolchain_clang
    export CXXFLAGS=-stdlib=libc++
}

optimized_tests() {
    need_to_test
    install_missing
    configure release -DCOVEY_OPTIMIZE_TESTS=ON && tests_beside_busy_loop
}

examples_and_demo() { configure release "$@" && build release examples/all && tools/demo; }

demo_on_aarch64() {
    need g++-aarch64-linux-gnu "its libraries and linker" have aarch64-linux-gnu-g++
    need qemu-user "runs its programs" have qemu-aarch64
    toolchain_clang
    conda_install aarch64 --platform linux-aarch64 --no-deps openssl
    local openssl=$top/build/tools/aarch64 programs=(peerd-run collatz wordcount)
    build_targets "${programs[@]}" || return
    # cereal has only headers, but Debian keeps its CMake package among the host's libraries.
    cmake -S . -B build/aarch64 -G Ninja --log-level=WARNING -DCMAKE_BUILD_TYPE=Release -DCOVEY_WERROR=ON -DCMAKE_SYSTEM_NAME=Linux \
        -DCMAKE_SYSTEM_PROCESSOR=aarch64 -DCMAKE_CXX_COMPILER_TARGET=aarch64-linux-gnu -DOPENSSL_ROOT_DIR="$openssl" \
        -Dcereal_DIR="$(sed -n 's/^cereal_DIR:[A-Z]*=//p' build/release/CMakeCache.txt)" -DFETCHCONTENT_FULLY_DISCONNECTED=ON \
        -DCOVEY_{BUILD_TESTS,BUILD_BENCH,BUILD_TOOLS,CUDA,FABRIC,DATA,LIBTORCH}=OFF || return
    cmake --build build/aarch64 -j "$(parallel_jobs)" --target "${programs[@]}" || return
    tests/cluster/emulated.sh "$top/build/release/bin" "$top/build/aarch64/bin" qemu-aarch64 -L /usr/aarch64-linux-gnu
}

build_benchmarks() {
    need_to_build
    need libbenchmark-dev "some benchmarks use it" have_header benchmark/benchmark.h
    need libtbb-dev "the baseline of the local benchmarks" have_header tbb/task_group.h
    need libopenmpi-dev "the baseline of the collectives" pkg-config --exists ompi-c
    install_missing
    configure release && build release bench/all
}

tests_beside_busy_loop() {
    tools/test --build || return
    local core status=0
    core=$(taskset -cp $$ | grep -o '[0-9]*$')
    timeout --foreground 1h taskset -c "$core" sh -c 'while :; do :; done' &
    tools/test --all || status=$?
    kill $!
    return "$status"
}

long_simulations() {
    export COVEY_SIM_SEEDS=${COVEY_SIM_SEEDS:-500} COVEY_TEST_TIME_FACTOR=30
    tools/test --only sim,simulate,place
}

upgrade_from_last_release() {
    local commit old python=(_native covey-sidecar peerd-run)
    commit=$(< tests/previous/commit)
    old=${COVEY_OLD_BUILD:-$top/build/releases/$commit/build/release}
    need git "has the sources of the last release" have git
    tools/deps python && build_targets peerd "${python[@]}" || return
    if [[ ! ${COVEY_OLD_BUILD:-} ]]; then
        local copy=${old%/build/release}
        mkdir -p "$copy/build" && git archive "$commit" | tar -x -C "$copy" && ln -sfn "$top/build/tools" "$copy/build/tools" || return
        (cd "$copy" && COVEY_WERROR=OFF configure release && build release peerd hello nightly serve_echo "${python[@]}") || return
    fi
    PYTHONPATH=tests/peerd COVEY_TEST_PEERD=$top/build/release/bin/peerd \
        build/release/bin/isolate_test python3 -B tests/peerd/daemon/upgrade.py "$old"
}

# chaos_seeds PRESET FIRST-LAST
chaos_seeds() {
    PYTHONPATH=tests/peerd COVEY_TEST_PEERD=$top/build/$1/bin/peerd COVEY_TEST_HELLO=$top/build/release/bin/hello \
        python3 -B tests/peerd/chaos/main.py "$2"
}

release_chaos() { build_targets peerd hello && chaos_seeds release 1-100; }

# sanitized_chaos PRESET
sanitized_chaos() {
    need clang-22,libclang-rt-22-dev,llvm-22 "the sanitizers" have_sanitizers
    build_targets hello && configure "$1" && build "$1" peerd || return
    ASAN_OPTIONS=detect_stack_use_after_return=1:strict_string_checks=1 UBSAN_OPTIONS=print_stacktrace=1 \
        TSAN_OPTIONS=second_deadlock_stack=1:suppressions=$top/tests/support/tsan.supp \
        COVEY_TEST_AT_ONCE=$(parallel_jobs) chaos_seeds "$1" 1-5
}

soak() {
    need_to_test
    install_missing
    configure release && build release test_hosts && build/release/bin/test_hosts soak
}

fuzz() {
    need_to_build
    need clang-22,libclang-rt-22-dev,llvm-22 "libFuzzer" have_sanitizers
    install_missing
    configure fuzz -DCOVEY_FUZZ_SECONDS="${COVEY_FUZZ_SECONDS:-60}" && build fuzz tests/fuzz/all &&
        ctest --preset fuzz -j "$(parallel_jobs)"
}

http_clients() {
    conda_install http-clients python=3.12 tritonclient geventhttpclient jsonschema pyyaml openapi-spec-validator
    tools/test --build || return
    local client
    for client in triton schemas; do
        build/tools/http-clients/bin/python tests/http/clients.py "$client" build/release/bin/docs_http || return
    done
}

# Does the tutorial as typed, as a user without a login, with the wheel that tests/python/run.sh has installed.
python_tutorial() {
    local home status=0
    home=$(mktemp -d)
    env XDG_{CONFIG,STATE,CACHE}_HOME="$home" PATH="$top/build/tools/python_libraries/bin:$PATH" CHECKOUT="$top" HF_HUB_DISABLE_TELEMETRY=1 \
        tools/readme-check --scratch docs/tutorials/python-apps-tutorials.md || status=$?
    chmod -R u+w "$home" && rm -rf "$home"
    return "$status"
}

# wheel_on_debian13 PYTHON: its libcurl needs a newer OpenSSL than the wheel has. PYTHON is one of conda, which runs on any system.
wheel_on_debian13() {
    local root=$top/build/tools/debian13 package=$top/build/dist/unpacked
    need mmdebstrap "makes a root file system of Debian 13" have mmdebstrap
    need bubblewrap "runs the wheel there" have bwrap
    install_missing
    if [[ ! -e $root/installed ]]; then
        rm -rf "$root"
        mmdebstrap --quiet --variant=essential --include=libcurl4t64,libexpat1,libstdc++6 trixie "$root" && touch "$root/installed" || return
    fi
    "$1" -m pip install --quiet --root-user-action ignore --upgrade --target "$package" build/dist/covey-*.whl || return
    bwrap --bind "$root" / --dev /dev --proc /proc --tmpfs /tmp --ro-bind "$top" "$top" --unshare-net --setenv PYTHONPATH "$package" \
        "$1" -B "$top/tests/python/wheel_s3.py"
}

# Installing the package would start a registry that listens on every address.
unpack_registry() {
    local folder=$top/build/tools/registry
    if have docker-registry || [[ -x $folder/usr/bin/docker-registry ]]; then return; fi
    mkdir -p "$folder" && (cd "$folder" && apt-get download docker-registry && dpkg-deb --extract docker-registry_*.deb .)
}
