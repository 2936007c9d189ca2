# Restores for the command line of 0.1.0, which sends the output of mariadb-dump unconverted and without a nonce.
# shellcheck shell=sh disable=SC2154,SC2016

# Applies an extended sed script to the spooled dump, whose bytes need not be text in any locale.
edit_spool() {
    (umask 077 && LC_ALL=C sed -E "$1" "$volume/spool" > "$volume/spool.new")
    mv "$volume/spool.new" "$volume/spool"
}

# Prints each definer that the spooled dump's statements name, once.
definers() {
    LC_ALL=C awk '/^(\/\*!|CREATE DEFINER)/ {
        for (rest = $0; match(rest, "DEFINER=`[-_.A-Za-z0-9]+`@`[-_.%/:A-Za-z0-9]+`"); rest = substr(rest, RSTART + RLENGTH))
            if (!seen[substr(rest, RSTART, RLENGTH)]++) print substr(rest, RSTART, RLENGTH)
    }' "$volume/spool"
}

# Views, triggers and routines fail when their definer does not exist. A user of the database $1 replaces such definers.
replace_unknown_definers() {
    user=$(sql -e "SELECT MIN(user) FROM mysql.db WHERE host = '%' AND REPLACE(db, CHAR(92), '') = '$1' HAVING COUNT(*)")
    known=$(sql -e "SELECT CONCAT('DEFINER=\`', user, '\`@\`', host, '\`') FROM mysql.user")
    [ -n "$user" ] || return 0
    for definer in $(definers); do
        case $known in
        *"$definer"*) ;;
        *) edit_spool "\\#^(/\\*!|CREATE DEFINER)# s#$definer#DEFINER=\`$user\`@\`%\`#" ;;
        esac
    done
}

# verify_raw DATABASE: turns the spooled dump into a script that `import` can load, and loads it into the scratch database.
verify_raw() {
    case $(tail -c 200 "$volume/spool" | tr -d '\000') in
    *'-- Dump completed'*) ;;
    *) echo 'the dump is cut off, or was not made by mariadb-dump' >&2 && return 1 ;;
    esac
    replace_unknown_definers "$1"
    # A routine with another collation is wrapped in statements that name its source database. Table locks break sequences.
    edit_spool 's/^ALTER DATABASE `[^`]+`/ALTER DATABASE/; s/^LOCK TABLES `[^`]+` WRITE;$//'
    printf '\n-- none 0 trusted\n' >> "$volume/spool"
    unlogged -e 'CREATE OR REPLACE DATABASE roost_scratch'
    as_loader roost_scratch 'BINLOG ADMIN, SET USER, SELECT, EXECUTE' --init-command='SET sql_log_bin = 0' < "$volume/spool"
    unlogged -e 'DROP DATABASE roost_scratch'
}
