# Completion of peerd's command lines for bash. peerd itself says what is possible (peerd __complete), so this need not change with it.
_peerd() {
    local raw words=() at=() i piece is_glued='' last lead line
    # bash cuts words at = and :, which belong to them here.
    for ((i = 0; i <= COMP_CWORD; i++)); do
        piece=${COMP_WORDS[i]}
        if ((${#words[@]} > 1)) && [[ -n $is_glued || $piece == [=:]* ]]; then
            words[-1]+=$piece
        else
            words+=("$piece")
            at+=("$i")
        fi
        is_glued=
        [[ $piece == *[=:] ]] && is_glued=1
    done
    raw=${words[-1]}
    last=${raw##*[=:]}
    lead=${raw%"$last"}
    COMPREPLY=()
    while IFS= read -r line; do
        case $line in
            :files | :directories | :programs)
                compopt -o filenames 2>/dev/null
                case $line in
                    :files) mapfile -t COMPREPLY < <(compgen -f -- "$last") ;;
                    :directories) mapfile -t COMPREPLY < <(compgen -d -- "$last") ;;
                    *) mapfile -t COMPREPLY < <(compgen -c -- "$last"; compgen -d -- "$last") ;;
                esac
                ;;
            ":command "*)
                i=${at[${line#:command } + 1]}
                if declare -F _command_offset >/dev/null; then
                    _command_offset "$i"
                else
                    compopt -o filenames 2>/dev/null
                    mapfile -t COMPREPLY < <(compgen -f -- "$last")
                fi
                ;;
            *)
                line=${line%%$'\t'*}
                COMPREPLY+=("${line#"$lead"}")
                ;;
        esac
    done < <("${words[0]/#\~/$HOME}" __complete "${words[@]:1}" 2>/dev/null)
}
complete -F _peerd peerd
