#compdef peerd
# Completion of peerd's command lines for zsh. peerd itself says what is possible (peerd __complete), so this need not change with it.
_peerd() {
    local line word
    local -a found
    for line in "${(@f)$(${(Q)words[1]} __complete "${(@Q)words[2,CURRENT]}" 2>/dev/null)}"; do
        case $line in
            '') ;;
            :files) compset -P '--*='; _files; return ;;
            :directories) compset -P '--*='; _files -/; return ;;
            :programs) _alternative 'commands:program:_path_commands' 'files:program:_files -g "*(-*)"'; return ;;
            ':command '*)
                shift $((${line#:command } + 1)) words
                ((CURRENT -= ${line#:command } + 1))
                _normal
                return
                ;;
            *)
                word=${line%%$'\t'*}
                found+=("${word//:/\\:}:${line#*$'\t'}")
                ;;
        esac
    done
    _describe peerd found
}
if [[ ${funcstack[1]} == _peerd ]]; then
    _peerd "$@"
else
    compdef _peerd peerd
fi
