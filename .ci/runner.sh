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

suites() { python3 -B .ci/suites.py "$@"; }

declare -A has_failed=() # of the suites that have run

# run_suite NAME: records the suite if all its steps pass, with the inputs that it began with.
run_suite() {
    local suite=$1 passed_before=$passed failed_before=$failed digest commands status=0 overrides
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
    overrides=$(compgen -e | grep -E '^COVEY_(SIM_.*|.*_SEEDS?|.*_SECONDS|TEST_(TIME_FACTOR|TRIES|WAY|BYTES|DATA_ROWS|DOCUMENTS)|OLD_PEERD)$' | xargs)
    if ((failed != failed_before)); then
        suites forget "$suite" "$digest" || exit
    elif [[ $overrides ]]; then
        say "$suite is not recorded, because these variables change its tests: $overrides"
    else
        suites record "$suite" "$digest" || exit
    fi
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
