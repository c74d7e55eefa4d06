# Shared by tools/test, tools/demo and .ci/run: what they say, what they need, how they build. Source it from bash.
# Nothing here is needed by somebody who runs cmake by hand.

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$top"

if [[ -t 1 ]]; then
    bold=$'\e[1m' red=$'\e[31m' green=$'\e[32m' plain=$'\e[0m'
else
    bold='' red='' green='' plain=''
fi

step() { printf '%s==> %s%s\n' "$bold" "$*" "$plain"; }
say() { printf '    %s\n' "$*"; }
die() {
    printf '%serror:%s %s\n' "$red" "$plain" "$*" >&2
    exit 1
}

# How many compilers at once: one a core, but no more than the memory allows at 1.2 GB each.
parallel_jobs() {
    local cores memory_kb fit
    cores=$(nproc 2> /dev/null || echo 2)
    memory_kb=$(awk '/^MemAvailable:/ {print $2}' /proc/meminfo 2> /dev/null || echo 0)
    fit=$((memory_kb / 1200000))
    if ((fit < 1)); then fit=1; fi
    if ((fit < cores)); then echo "$fit"; else echo "$cores"; fi
}

# Is `version $1` at least `$2`?
at_least() { [[ $(printf '%s\n%s\n' "$2" "$1" | sort -V | head -n 1) == "$2" ]]; }

have() { command -v "$1" > /dev/null 2>&1; }

# Is the default compiler new enough? CMake checks one that the user has chosen.
have_compiler() { [[ ${CXX:-} ]] || { have c++ && at_least "$(c++ -dumpversion)" 16 && ! c++ --version | grep -qi clang; }; }
have_cmake() { have cmake && at_least "$(cmake --version | awk 'NR == 1 {print $3}')" 4.4; }

# Can a program include <$1>? Looked up in the usual folders first, for asking a compiler takes longer.
have_header() {
    [[ -e /usr/include/$1 || -e /usr/local/include/$1 ]] || compgen -G "/usr/include/*-linux-gnu/$1" > /dev/null || {
        have "${CXX:-c++}" && printf '#include <%s>\n' "$1" | "${CXX:-c++}" -std=c++20 -fsyntax-only -x c++ - > /dev/null 2>&1
    }
}

# Without the symbolizer, reports name no functions, and suppressions that name one do not match.
have_sanitizers() {
    have clang++-22 && have llvm-symbolizer-22 && compgen -G "$(clang++-22 -print-resource-dir)/lib/*/libclang_rt.tsan*.a" > /dev/null
}

# Lines "package[,package][|instead]<tab>reason" of what is missing.
missing=()
need() { # need PACKAGES REASON CHECK...
    local packages=$1 reason=$2
    shift 2
    if ! "$@"; then missing+=("$packages"$'\t'"$reason"); fi
}

need_to_build() {
    need libc6-dev,binutils "the C library and the linker" test -e /usr/include/stdio.h
    need ninja-build "runs the build" have ninja
    need ccache "caches compilations" have ccache # installing it later changes every compile command
    need libasio-dev "sockets and timers" have_header asio.hpp
    need libcereal-dev "serialisation of users' types" have_header cereal/cereal.hpp
    need libssl-dev "OpenSSL 3: keys and encryption" have_header openssl/ssl.h
    need libcli11-dev "peerd's command line" have_header CLI/CLI.hpp
    need nlohmann-json3-dev "peerd's JSON output" have_header nlohmann/json.hpp
    need libcpp-httplib-dev "peerd's dashboard" have_header httplib.h
    need pkg-config "finds the last one" have pkg-config
    need libsqlite3-dev "peerd's job records, and the studies of covey::tune" have_header sqlite3.h
    need rapidjson-dev "covey::tune reads metrics in JSON" have_header rapidjson/reader.h
    need libcctz-dev "time zones of peerd schedule" have_header cctz/time_zone.h
    need tzdata "the time zone database" test -e /usr/share/zoneinfo/Europe/Berlin
    need 'libboost1.81-dev|libboost-dev' "the parser of covey::http and of peerd (Boost 1.81 or later)" have_header boost/url.hpp # new in 1.81
    need libnghttp2-dev "HTTP/2 and gRPC at the ports of apps" have_header nghttp2/nghttp2.h
    need libtomlplusplus-dev "the configuration of peerd autoscale" have_header toml++/toml.h
    need libelf-dev "finds the libraries that peerd sends with a program" have_header gelf.h
    need libseccomp-dev "the system-call filter of sandboxes" have_header seccomp.h
    need zlib1g-dev "compressed requests in covey::http" have_header zlib.h
    need catch2 "the tests, which are configured with the rest" have_catch2
}

need_to_test() {
    need python3 "drives the tests of the autoscaler, the dashboard and the manual" have python3
    need bubblewrap "runs jobs in images" have bwrap
    need busybox-static "the image of the sandbox tests" sh -c 'test -x /bin/busybox && ! ldd /bin/busybox > /dev/null 2>&1'
    need buildah,uidmap "builds images" have buildah
    need skopeo "pulls images" have skopeo
    need python3-pip "tests peerd's --pip" /usr/bin/python3 -c 'import pip'
    need python3-lmdb "a database in the tests of volumes" /usr/bin/python3 -c 'import lmdb'
    need libcurl4-openssl-dev "S3 in covey::storage" have_header curl/curl.h
    need libexpat1-dev "S3 in covey::storage" have_header expat.h
    need libarchive-dev "tar shards in covey::data" have_header archive.h
    need libjpeg-dev "covey::data_images" have_header jerror.h
    need libpng-dev "covey::data_images" have_header png.h
    need libzimg-dev "covey::data_images" have_header zimg.h
    need curl "an independent client of covey::http" have curl
    need openssl "makes certificates for the tests of apps" have openssl
    ! have nvcc || need clang-19 "a host compiler that nvcc accepts" have clang++-19
    need mold "a fast linker" have mold
    need libfabric-dev "an optional room, for memory of other machines (RDMA)" have_header rdma/fabric.h
    need libhwloc-dev "an optional header, which is tested too" have_header hwloc.h
    need libopenmpi-dev,openmpi-bin "an independent implementation of messages and collectives" pkg-config --exists ompi-c
    need libeigen3-dev "covey/wire/eigen.hpp and the Cholesky example" have_header eigen3/Eigen/Core
    need libdlpack-dev "tests covey/object/dlpack.hpp" have_header dlpack/dlpack.h
    need libprotobuf-dev "tests covey/wire/protobuf.hpp" have_header google/protobuf/message_lite.h
}

have_catch2() { have_header catch2/catch.hpp || have_header catch2/catch_all.hpp; }

# Installs what `need` found missing, after saying what and why. Does nothing, and needs no rights, where all is there.
install_missing() {
    ((${#missing[@]})) || return 0
    step "Missing on this machine"
    local entry
    for entry in "${missing[@]}"; do
        printf '    %-32s %s\n' "${entry%%$'\t'*}" "${entry#*$'\t'}"
    done
    if ! have apt-get; then
        say "This is no Debian or Ubuntu: install the above with your package manager. CMake fetches those that are headers alone."
        have ninja || die "no ninja"
        missing=()
        return 0
    fi
    local as_root=()
    if ((EUID != 0)); then
        have sudo || die "to install packages run this as root once, or install sudo"
        as_root=(sudo)
        say "sudo may ask for your password; only apt-get runs with it."
    fi
    step "Installing with apt-get"
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get update -qq || say "apt-get update failed; trying with the lists at hand"
    local packages=() names name found unknown=()
    for entry in "${missing[@]}"; do
        IFS='|' read -r -a names <<< "${entry%%$'\t'*}"
        found=''
        for name in "${names[@]}"; do
            # "a,b" stands for two packages that belong together.
            # apt-cache also succeeds, without a record, for a name that other packages only refer to.
            if [[ $(apt-cache show "${name%%,*}" 2> /dev/null) == *Package:* ]]; then
                found=$name
                break
            fi
        done
        if [[ $found ]]; then
            if [[ $found != "${names[0]}" ]]; then say "${names[0]%%,*} is not to be had here; ${found%%,*} does instead"; fi
            IFS=',' read -r -a names <<< "$found"
            packages+=("${names[@]}")
        else
            unknown+=("${names[0]}")
        fi
    done
    say "${packages[*]}"
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${packages[@]}" > /dev/null \
        || die "apt-get could not install: ${packages[*]}"
    if ((${#unknown[@]})); then say "not to be had from apt here, going on without: ${unknown[*]}"; fi
    missing=()
}

# Where the system's GCC or CMake is too old, sets CXX and PATH to those of conda-forge. That GCC uses the system's C library and packages.
use_toolchain() {
    local prefix=$top/build/tools/gcc machine platform=64
    if ! have_cmake; then
        conda_install cmake 'cmake>=4.4'
        mkdir -p build/tools/cmake/own && ln -sf ../bin/{cmake,ctest,cpack} build/tools/cmake/own
        PATH=$top/build/tools/cmake/own:$PATH
    fi
    if have_compiler; then return; fi
    machine=$(uname -m)
    if [[ $machine != x86_64 ]]; then platform=$machine; fi
    conda_install gcc "gxx_impl_linux-$platform=16"
    export CXX=$prefix/g++
    [[ ! -x $CXX ]] || return 0
    cat > "$CXX" << END
#!/bin/sh
exec "$prefix/bin/$machine-conda-linux-gnu-g++" --sysroot=/ -B/usr/lib/$machine-linux-gnu -idirafter /usr/include/$machine-linux-gnu \
    -Wl,-rpath,"$prefix/lib" -Wl,-rpath-link,/usr/lib/$machine-linux-gnu "\$@"
END
    chmod +x "$CXX"
}

# configure PRESET [CMAKE ARGUMENTS]: quiet unless it fails.
configure() {
    local preset=$1 log
    shift
    use_toolchain
    mkdir -p "build/$preset"
    log=build/$preset/configure.log
    step "Configuring build/$preset"
    if ! cmake --preset "$preset" ${COVEY_WERROR:+"-DCOVEY_WERROR=$COVEY_WERROR"} "$@" > "$log" 2>&1; then
        cat "$log"
        die "cmake --preset $preset failed"
    fi
    grep -E '^-- covey:' "$log" | sed 's/^-- covey: /    /' || true
}

# build PRESET [TARGETS]: with progress, one line a step or one line in all on a terminal.
build() {
    local preset=$1
    shift
    step "Building build/$preset${*:+: $*}"
    # Huge pages save the compilers many page faults.
    GLIBC_TUNABLES=${GLIBC_TUNABLES:-glibc.malloc.hugetlb=1} NINJA_STATUS='    [%f/%t] ' \
        cmake --build --preset "$preset" -j "$(parallel_jobs)" ${*:+--target "$@"} || die "the build of preset $preset failed"
}

# conda_install NAME PACKAGE...: installs conda-forge packages into build/tools/NAME, once. For tools that Debian lacks.
conda_install() {
    local prefix=$top/build/tools/$1 client
    shift
    [[ ! -e $prefix/installed ]] || return 0
    for client in micromamba mamba conda "${MAMBA_EXE:-}" "${CONDA_EXE:-}"; do
        if have "$client"; then break; fi
    done
    have "$client" || die "installing $* needs micromamba, mamba or conda on PATH"
    step "Installing $* from conda-forge"
    "$client" create -q -y -p "$prefix" --override-channels -c conda-forge "$@" || die "$client could not install: $*"
    touch "$prefix/installed"
}
