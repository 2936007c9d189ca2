# Restores for the command line of 0.1.0, which sends an archive of pg_dump unconverted and without a nonce.
# shellcheck shell=sh disable=SC2154

# verify_raw DATABASE: loads the spooled archive into the scratch database as a superuser, and hands all of it to the database's owner.
verify_raw() {
    discard_scratch
    sql -c 'CREATE ROLE roost_loader SUPERUSER' -c 'CREATE DATABASE roost_scratch OWNER roost_loader TEMPLATE template0' \
        -c 'REVOKE ALL ON DATABASE roost_scratch FROM PUBLIC'
    PGOPTIONS=$load_options as_postgres pg_restore --dbname=roost_scratch --no-owner --no-acl --no-subscriptions --role=roost_loader \
        --exit-on-error < "$volume/spool"
    # Only a superuser may own these.
    printf '%s\n' "SELECT format('ALTER FOREIGN DATA WRAPPER %I OWNER TO CURRENT_USER', fdwname) FROM pg_foreign_data_wrapper \\gexec
        SELECT format('ALTER EVENT TRIGGER %I OWNER TO CURRENT_USER', evtname) FROM pg_event_trigger \\gexec" | in_scratch
    in_scratch -c "REASSIGN OWNED BY roost_loader TO \"roost_owner_$1\"" -c 'DROP OWNED BY roost_loader'
    # Grants to roles that do not exist here fail, and are left out.
    pg_restore --list "$volume/spool" | sed -nE '/^[0-9]+; [0-9]+ [0-9]+ (DEFAULT )?ACL /p' > /dev/shm/grants
    [ ! -s /dev/shm/grants ] ||
        pg_restore --use-list=/dev/shm/grants --no-owner --file=- "$volume/spool" | in_scratch -v ON_ERROR_STOP=0
}
