# shellcheck shell=bash
# Shared by .ci/run and .ci/full: runs steps, times them and counts their results. A failed step does not stop the later ones.
# shellcheck source=tools/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../tools/lib.sh"
export COVEY_WERROR=ON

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
    if ((status != 0 && not_ok == 0)); then not_ok=1; fi # the build failed, or ctest was interrupted
    record "$name" "$start" "$ok" "$not_ok" "$skipped"
}

# Prints every step's time, then the totals. Fails if any step did.
summarize() {
    printf '\n'
    printf '%s\n' "${report[@]}"
    printf '%d s in all\n%d passed, %d failed\n' "$SECONDS" "$passed" "$failed"
    ((failed == 0))
}
