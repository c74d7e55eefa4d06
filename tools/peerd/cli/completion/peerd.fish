# Completion of peerd's command lines for fish. peerd itself says what is possible (peerd __complete), so this need not change with it.
function __peerd_complete
    set -l words (commandline -opc)
    set -l last (commandline -ct)
    set -l lead (string match -r -- '^--[^=]+=' $last)
    set -l rest (string replace -r -- '^--[^=]+=' '' $last)
    for line in ($words[1] __complete $words[2..-1] "$last" 2>/dev/null)
        switch $line
            case :files :programs
                __fish_complete_path "$rest" | string replace -r -- '^' "$lead"
                test $line = :programs; and complete -C "$last"
            case :directories
                __fish_complete_directories "$rest" '' | string replace -r -- '^' "$lead"
            case ':command *'
                set -l first (math (string replace ':command ' '' $line) + 2)
                complete -C (string join ' ' -- (string escape -- $words[$first..-1]) "$last")
            case '*'
                echo $line
        end
    end
end
complete -c peerd -f -a '(__peerd_complete)'
