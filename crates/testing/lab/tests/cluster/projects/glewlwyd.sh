#!/usr/bin/env bash
# glewlwyd.sh <unpacked packages> <folder> serve | configure | approve <user> <link>: an OpenID provider on loopback, with TLS.
set -euo pipefail
root=$1
cd "$2"
url=https://127.0.0.1:4593

# call <user> <method> <path> <JSON>
call() {
    curl -sS --fail-with-body --noproxy '*' --cacert ca.crt --retry 15 --retry-connrefused --retry-delay 1 \
        -b "$1.jar" -c "$1.jar" -X "$2" "$url/api/$3" --json "$4"
}

case $3 in
serve)
    new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
    "${new[@]}" -subj /CN=ca -keyout ca.key -out ca.crt
    "${new[@]}" -subj /CN=provider -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key \
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
    python3 -c 'import sqlite3, sys; sqlite3.connect("db").executescript("PRAGMA synchronous=OFF;" + sys.stdin.read())' \
        <"$root/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3"
    cat >conf <<END
port=4593
bind_address="127.0.0.1"
external_url="$url"
api_prefix="api"
login_url="login.html"
log_mode="console"
log_level="INFO"
user_module_path="$root/usr/lib/glewlwyd/user"
client_module_path="$root/usr/lib/glewlwyd/client"
user_auth_scheme_module_path="$root/usr/lib/glewlwyd/scheme"
plugin_module_path="$root/usr/lib/glewlwyd/plugin"
use_secure_connection=true
secure_connection_key_file="tls.key"
secure_connection_pem_file="tls.crt"
database={type="sqlite3"; path="db"}
END
    triplet=$(uname -m)-linux-gnu
    LD_LIBRARY_PATH=$root/usr/lib/$triplet:$root/lib/$triplet exec "$root/usr/bin/glewlwyd" --config-file=conf
    ;;
configure)
    call admin POST auth '{"username": "admin", "password": "password"}'
    call admin PUT mod/user/database '{"module": "database", "name": "database", "order_rank": 0, "parameters":
        {"use-glewlwyd-connection": true, "data-format": {"groups": {"multiple": true, "read": true, "write": true}}}}'
    call admin PUT mod/user/database/reset '{}'
    call admin PUT scope/openid '{"password_required": true, "scheme": {}}'
    key=$(openssl genrsa 2048)
    call admin POST mod/plugin "$(jq -n --arg key "$key" --arg cert "$(openssl pkey -pubout <<<"$key")" --arg iss "$url/api/oidc" '
        {module: "oidc", name: "oidc", parameters: {$iss, $key, $cert, "jwt-type": "rsa", "jwt-key-size": "256", "jwks-show": true,
        "access-token-duration": 600, "refresh-token-duration": 600, "code-duration": 600, "subject-type": "public",
        "auth-type-code-enabled": true, "auth-type-device-enabled": true, "device-authorization-interval": 1, claims: [
            {name: "preferred_username", "user-property": "username", mandatory: true},
            {name: "groups", "user-property": "groups", mandatory: true}]}}')"
    call admin POST client '{"client_id": "roost", "confidential": true, "client_secret": "hunter2", "scope": [],
        "authorization_type": ["device_authorization"], "token_endpoint_auth_method": ["client_secret_basic"]}'
    for user in alice bob; do
        call admin POST user '{"username": "'$user'", "password": "password", "scope": ["openid"], "groups": ["dev", "staff"]}'
    done
    ;;
approve)
    call "$4" POST auth '{"username": "'"$4"'", "password": "password"}'
    call "$4" PUT auth/grant/roost '{"scope": "openid"}'
    curl -sS --noproxy '*' --cacert ca.crt -b "$4.jar" -w '%{redirect_url}' "$5&g_continue" | grep deviceComplete
    ;;
esac
