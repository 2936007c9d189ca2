# Completion of roost for fish. The binary finds the candidates; its exit code 3 asks for file names.
function __roost_complete
    set -l word (commandline -ct)
    command roost __complete (commandline -opc) "$word" 2>/dev/null
    if test $status -eq 3
        __fish_complete_path "$word"
    end
end
complete -c roost -f -a '(__roost_complete)'
