# Completion of roost for bash. The binary finds the candidates; its exit code 3 asks for file names.
_roost() {
    local line=${COMP_LINE:0:COMP_POINT} words found candidate rest
    # COMP_WORDS is also split at : and =, which names contain.
    IFS=$' \t' read -ra words <<<"$line"
    [[ $line == *[[:space:]] ]] && words+=("")
    local word=${words[${#words[@]} - 1]}
    local kept=${word%"$2"}
    COMPREPLY=()
    found=$(command roost __complete "${words[@]}" 2>/dev/null)
    (($? == 3)) && compopt -o default 2>/dev/null
    while IFS=$'\t' read -r candidate rest; do
        [[ -z $candidate ]] || COMPREPLY+=("${candidate#"$kept"}")
    done <<<"$found"
}
complete -F _roost roost
