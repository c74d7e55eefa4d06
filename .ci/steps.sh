# shellcheck shell=bash
# Shared by .ci/run and .ci/full: runs steps, times them and counts their results. A failed step does not stop the later ones.
# shellcheck source=tools/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../tools/lib.sh"
export COVEY_WERROR=ON
if [[ -d ../shared/data ]]; then export COVEY_TEST_DATA=${COVEY_TEST_DATA:-$top/../shared/data}; fi
# shellcheck disable=SC2034  # for .ci/run and the suites
tidy_base=$(tail -n 1 .ci/tidy-base)

passed=0
failed=0
report=()

# record NAME START PASSED FAILED SKIPPED
record() {
    passed=$((passed + $3))
    failed=$((failed + $4))
    report+=("$(printf '%-26s %5d s  %4d ok, %d not ok, %d skipped' "$1" $((SECONDS - $2)) "$3" "$4" "$5")")
    say "${report[-1]}"
}

# check NAME COMMAND...: a step that passes or fails as a whole.
check() {
    local name=$1 start=$SECONDS
    shift
    step "$name"
    if ("$@"); then
        record "$name" "$start" 1 0 0
    else
        record "$name" "$start" 0 1 0
        return 1
    fi
}

# tests NAME BUILD_DIR COMMAND...: a step that runs tools/test, counted by its tests.
tests() {
    local name=$1 counts=$2/test-counts start=$SECONDS ok=0 not_ok=0 skipped=0 status=0
    shift 2
    step "$name"
    rm -f "$counts"
    ("$@") || status=$?
    if [[ -s $counts ]]; then read -r ok not_ok skipped < "$counts"; fi
    if (((status != 0 || ok == 0) && not_ok == 0)); then not_ok=1; fi # the build failed, ctest was interrupted, or all were skipped
    record "$name" "$start" "$ok" "$not_ok" "$skipped"
}

# labelled LABEL...: the release build's tests with one of these labels.
labelled() { tests "${suite:-tests}" build/release tools/test -L "^($(IFS='|' && echo "$*"))\$"; }

# sanitized PRESET MODULES: their tests, without the exhaustive models, which the long suites run.
sanitized() { tests "${suite:-$1}" "build/$1" tools/test --only "$2" "$1" -LE '^model$'; }

build_targets() {
    need_to_build
    need_to_test
    install_missing
    configure release && build release isolate_test "$@"
}

# For tests that a suite exists for: CTest also succeeds if they are skipped.
ctest_without_skips() {
    ctest --preset release "$@" | tee build/ctest.log || return
    if grep -F '(Skipped)' build/ctest.log; then die "these tests were skipped; build/release/Testing/Temporary/LastTest.log says why"; fi
}
