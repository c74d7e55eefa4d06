# shellcheck shell=bash
# Runs the suites of suites.ini, records those that pass, and prints the summary.
# shellcheck source=.ci/steps.sh
. "$(dirname "${BASH_SOURCE[0]}")/steps.sh"
# shellcheck source=.ci/recipes.sh
. "$top/.ci/recipes.sh"

# Call it before the other functions here.
prepare_suites() {
    need python3 "selects the suites" have python3
    install_missing
}

suites() { python3 -BS .ci/suites.py "$@"; }

declare -A has_failed=() # of the suites that have run

# run_suite NAME: records the suite if all its steps pass, with the inputs that it began with.
run_suite() {
    local suite=$1 passed_before=$passed failed_before=$failed digest commands status=0
    if [[ ${has_failed[$suite]:-} ]]; then # another suite contains it
        record "$suite (earlier)" "$SECONDS" 0 "${has_failed[$suite]}" 0
        return
    fi
    digest=$(suites digest "$suite") || exit
    commands=$(suites commands "$suite") || exit
    trap 'status=1' ERR # for a command that is no step, such as a misspelled one
    eval "$commands"
    trap - ERR
    missing=()
    if ((failed == failed_before && (status != 0 || passed == passed_before))); then record "$suite" "$SECONDS" 0 1 0; fi
    has_failed[$suite]=$((failed != failed_before))
    update_record "$suite" "$digest" "${has_failed[$suite]}"
}

# update_record SUITE DIGEST HAS_FAILED
update_record() {
    local overrides
    overrides=$(compgen -e | grep -E '^COVEY_(SIM_.*|.*_SEEDS?|.*_SECONDS|TEST_(TIME_FACTOR|TRIES|WAY|BYTES|DATA_ROWS|DOCUMENTS)|OLD_BUILD)$' | xargs)
    if (($3)); then
        suites forget "$1" "$2" || exit
    elif [[ $overrides ]]; then
        say "$1 is not recorded, because these variables change its tests: $overrides"
    else
        suites record "$1" "$2" || exit
    fi
}

# run_other_tests FAILED_QUICK_TESTS
# Runs what `tools/test --all` adds to the quick tests, except the labels of the suites that have passed with today's inputs. So a test
# that no suite names always runs. One run for all of them keeps the cores busy while peerd's tests wait.
run_other_tests() {
    local failed_before=$((failed - $1)) names labels name
    local -A digests=()
    names=$(suites required) || exit
    labels=$(suites passed-labels | xargs) || exit
    for name in $names; do digests[$name]=$(suites digest "$name") || exit; done
    tests "other tests" build/release ./tools/test --rest -LE "^(full${labels:+|${labels// /|}})\$"
    for name in $names; do update_record "$name" "${digests[$name]}" $((failed != failed_before)); done
}

# Prints every step's time, the unchecked suites, and the totals. Fails if any step did.
summarize() {
    local unchecked
    unchecked=$(suites stale | xargs) || exit
    printf '\n'
    printf '%s\n' "${report[@]}"
    printf 'unchecked: %s\n' "${unchecked:-none}"
    [[ ! $unchecked ]] || echo "to check them: .ci/full --stale [SUITE...]"
    printf '%d s in all\n%d passed, %d failed\n' "$SECONDS" "$passed" "$failed"
    ((failed == 0))
}
