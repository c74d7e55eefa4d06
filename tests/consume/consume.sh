#!/usr/bin/env bash
# Builds tests/consume/project as a user outside the tree would, and runs it.
#   consume.sh fetch_content|no_peerd|installed|tutorial|debian|source_header COMPILER SOURCE_DIR BINARY_DIR WORK_DIR
# BINARY_DIR is a finished build of covey; what is installed comes from there.
set -euo pipefail
way=$1 compiler=$2 source_dir=$3 binary_dir=$4 work_dir=$5
cmake=${CMAKE_COMMAND:-cmake}
here=$(cd "$(dirname "$0")" && pwd)

# Made anew, but with the times of the originals, so that a second run compiles only what changed since.
rm -rf "$work_dir/project" "$work_dir/prefix" "$work_dir/moved"
mkdir -p "$work_dir"
cp -rp "$here/project" "$work_dir/project"

install_covey() {
    "$cmake" --install "$binary_dir" --prefix "$work_dir/prefix" --component covey > "$work_dir/install.log"
    # A package that works only where it was first put is no package.
    mv "$work_dir/prefix" "$work_dir/moved"
}

# Not optimized, which takes a third of the time.
configure_project() {
    "$cmake" -S "$work_dir/project" -B "$work_dir/build" -G Ninja -DCMAKE_CXX_COMPILER="$compiler" -DCMAKE_BUILD_TYPE=Debug \
        -DCMAKE_CXX_FLAGS_DEBUG=-O0 -DCMAKE_CXX_COMPILER_LAUNCHER="${LAUNCHER:-}" -DCOVEY_ARROW_ROOT="${ARROW_ROOT:-}" "$@"
}

build() { "$cmake" --build "$work_dir/build" -j "$(nproc)" --target "$@"; }

# Builds and runs these programs. The project has `gpu`, `fabric`, `http` and `data` only where their dependencies are installed.
run_programs() {
    local name
    for name; do
        if [[ $name =~ ^(gpu|fabric|http|data)$ ]] && ! grep -q "^build $name:" "$work_dir/build/build.ninja"; then continue; fi
        build "$name"
        "$work_dir/build/$name" < /dev/null
    done
}

# Runs `app` on three peers with the project's own peerd. A change to one of its files must compile that file alone.
check_app() {
    build app
    "$(< "$work_dir/build/peerd_path")" run -n 3 "$work_dir/build/app" | grep -x '3 peers, sum 14'
    echo '// changed' >> "$work_dir/project/app/square.cpp"
    local TIMEFORMAT='rebuilding one file: %R s (CPU: %U s user, %S s system)'
    time CCACHE_DISABLE=1 build app > "$work_dir/rebuild.log"
    [[ $(grep -c 'Building CXX' "$work_dir/rebuild.log") == 1 ]]
}

# Commits the sources as they are now to a repository of their own.
make_repository() {
    local git=(git --git-dir="$work_dir/covey.git" --work-tree=. -C "$source_dir" -c user.name=test -c user.email=test@localhost)
    git init -q --bare -b main "$work_dir/covey.git"
    "${git[@]}" add CMakeLists.txt cmake include tools
    "${git[@]}" commit -q --allow-empty --no-gpg-sign -m sources
}

# use_flags PACKAGE TARGET: the flags of pkg-config make the same of the source as those of CMake's target, to the last character, and link what
# that has compiled. To compile it once more would say no more, and takes a minute.
use_flags() {
    local object=CMakeFiles/$2.dir/main.cpp.o command
    command=$(sed -n "s|^ *\"command\": \"\(.*\) -o $object -c \(.*\)\",*$|\1 -E -P \2|p" "$work_dir/build/compile_commands.json")
    (cd "$work_dir/build" && eval "$command") > "$work_dir/by_cmake.ii"
    # shellcheck disable=SC2046  # the flags are meant to be several words
    "$compiler" -std=c++20 $(pkg-config --cflags "$1") -E -P "$work_dir/project/main.cpp" |
        sed 's|/lib/pkgconfig/../../|/|' > "$work_dir/by_pkg_config.ii"  # its way to the headers, which assertions name
    [[ -s $work_dir/by_cmake.ii ]]
    cmp "$work_dir/by_cmake.ii" "$work_dir/by_pkg_config.ii"
    # shellcheck disable=SC2046
    "$compiler" "$work_dir/build/$object" -o "$work_dir/$1" $(pkg-config --libs "$1")
    "$work_dir/$1"
}

case $way in
    fetch_content)
        make_repository
        # shellcheck disable=SC2016  # the backticks are Markdown's
        sed -n '/^```cpp$/,/^```$/{/^```/!p}' "$source_dir/README.md" > "$work_dir/project/hello.cpp"
        configure_project -DCONSUME=fetch_content -DCOVEY_URL="file://$work_dir/covey.git"
        build peerd hello
        "$(< "$work_dir/build/peerd_path")" run -n 2 "$work_dir/build/hello" | grep -c '^hello from hello-[01], process' | grep -x 2
        check_app
        run_programs header_only compiled lean gpu fabric http app_call data process durable train
        ;;
    no_peerd) # without peerd's dependencies the project configures, the target says what to install, and peerd-run and the library build
        configure_project -DCONSUME=fetch_content -DCOVEY_URL=unused -DFETCHCONTENT_SOURCE_DIR_COVEY="$source_dir" \
            -DCMAKE_DISABLE_FIND_PACKAGE_{CLI11,SQLite3,tomlplusplus,ZLIB}=ON -DCOVEY_{CCTZ,ELF,NGHTTP2,SECCOMP}_LIBRARY=OFF
        if build peerd > "$work_dir/peerd.log"; then exit 1; fi
        grep '^peerd needs .*libcli11-dev .*libelf-dev .*libsqlite3-dev' "$work_dir/peerd.log"
        build peerd-run
        "$work_dir/build/bin/peerd-run" printenv COVEY_ROLE | grep -x main
        run_programs process
        ;;
    debian)
        if ! command -v dpkg-shlibdeps > /dev/null || ! command -v file > /dev/null; then
            echo "SKIPPED: making Debian packages needs dpkg-dev and file"
            exit 77
        fi
        rm -rf "$work_dir/packages"
        (cd "$binary_dir" && "${cmake%cmake}cpack" -G DEB -B "$work_dir/packages")
        for package in "$work_dir"/packages/*.deb; do dpkg-deb -x "$package" "$work_dir/prefix"; done
        if [[ -e $binary_dir/bin/covey-tune ]]; then "$work_dir/prefix/usr/bin/covey-tune" --version; fi
        configure_project -DCONSUME=find_package -DCMAKE_PREFIX_PATH="$work_dir/prefix/usr"
        check_app
        run_programs lean gpu fabric http app_call data process durable train
        ;;
    source_header)
        echo '#include <covey/src.hpp>' > "$work_dir/project/app/covey.cpp"
        "$compiler" -std=c++20 -DCOVEY_COMPILED -I"$source_dir/include" "$work_dir"/project/app/*.cpp -lssl -lcrypto -pthread -o "$work_dir/app"
        "$work_dir/app" | grep -x '1 peers, sum 1'
        ;;
    installed) # found by CMake, and by pkg-config
        install_covey
        configure_project -DCONSUME=find_package -DCMAKE_PREFIX_PATH="$work_dir/moved" -DCMAKE_CXX_EXTENSIONS=OFF \
            -DCMAKE_EXPORT_COMPILE_COMMANDS=ON
        run_programs header_only compiled
        if ! command -v pkg-config > /dev/null; then
            echo "SKIPPED: pkg-config is not installed (Debian: apt install pkg-config)"
            exit 77
        fi
        export PKG_CONFIG_PATH
        PKG_CONFIG_PATH=$(dirname "$(find "$work_dir/moved" -name covey.pc)")
        use_flags covey header_only
        use_flags covey-compiled compiled
        ;;
    tutorial) # as typed, with the same fingerprint from every compiler
        install_covey
        "$cmake" --install "$binary_dir" --prefix "$work_dir/moved" --component peerd >> "$work_dir/install.log"
        CXX=$compiler CMAKE_PREFIX_PATH=$work_dir/moved PATH=$work_dir/moved/bin:$PATH CMAKE_CXX_COMPILER_LAUNCHER=${LAUNCHER:-} \
            python3 -B "$here/tutorial.py" "$source_dir/docs/tutorials/simulation.md" "$binary_dir/bin/docs_payroll"
        ;;
    *)
        echo "consume.sh: unknown way \"$way\"" >&2
        exit 2
        ;;
esac
