# Creates the instance's extensions in each of its databases, because only a superuser may. postgresql.sh runs this file on the primary.
# shellcheck shell=sh disable=SC2154

create_extensions() {
    failed=0
    read -r extensions < /etc/roost/extensions
    databases=$(sed -n 's/^-- databases: //p' /etc/roost/wanted.sql)
    for extension in $extensions; do
        if [ "$(sql -c "SELECT count(*) FROM pg_available_extensions WHERE name = '$extension'")" = 0 ]; then
            # The image that has the extension is on its way.
            case $upgrade_phase in checking | converting) continue ;; esac
            echo "the image lacks the extension $extension" >&2
            failed=1
            continue
        fi
        # A database's owner can change these settings for all of its sessions.
        for database in $databases; do
            sql -d "$database" -c 'SET ROLE NONE' -c 'SET search_path = public' -c 'SET default_transaction_read_only = off' \
                -c "CREATE EXTENSION IF NOT EXISTS $extension" < /dev/null > /dev/null || failed=1
        done
    done
    return $failed
}
