#compdef roost
# The binary finds the candidates; its exit code 3 asks for file names.
_roost() {
    local found tab=$'\t'
    local -a candidates
    found=$(command roost __complete "${(@Q)words[1,CURRENT-1]}" "$PREFIX" 2>/dev/null)
    if (($? == 3)); then
        _files
        return
    fi
    found=${found//:/\\:}
    candidates=(${(f)${found//$tab/:}})
    _describe roost candidates
}
# The file is either autoloaded from fpath or sourced.
if [[ $funcstack[1] == _roost ]]; then _roost "$@"; else compdef _roost roost; fi
