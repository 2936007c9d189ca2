#!/bin/sh
# Hands a push to the manager, shows the manager's progress, and accepts the push only if it has been deployed.
set -eu
exec 3< "$ROOST_PUSH/progress"
{
    printf 'objects %s\n' "${GIT_QUARANTINE_PATH-}"
    index=0
    while [ "$index" -lt "${GIT_PUSH_OPTION_COUNT:-0}" ]; do
        printf 'option '
        printenv "GIT_PUSH_OPTION_$index"
        index=$((index + 1))
    done
    sed 's/^/update /'
    echo end
} > "$ROOST_PUSH/request"
cat <&3
[ -e "$ROOST_PUSH/accepted" ]
