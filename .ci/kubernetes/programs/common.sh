# shellcheck shell=bash
# The sandbox, the clients and the images of the tests of programs that use the Kubernetes API. A test sources this file, and has a
# folder for logs as its first argument. ROOST is the binary. ROOST_KUBE_TOOLS is a folder that already has the tools.
set -euo pipefail
shopt -s inherit_errexit

here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
binary=$(realpath "${ROOST:?the path of the roost binary}")
tools=$("$here/../tools")
sandbox=programs$$
mkdir -p "$1"
cd "$1" || exit
ln -sfn "$("$here/../../cached" pip kopf)/packages" kopf
work=$(mktemp -d)
export KUBECONFIG=$work/kube.yaml KUBECACHEDIR=$work/cache no_proxy='*'

roost() { "$binary" "$@"; }
outside() { roost sandbox enter --name "$sandbox" outside -- "$@"; }
kubectl() { outside "$tools/kubectl" "$@"; }
helm() { outside "$tools/helm" "$@"; }

# start_sandbox <flag>...: starts a sandbox that ends with the script. It has no route to other networks.
start_sandbox() {
    trap 'roost sandbox down --name "$sandbox"; rm -rf "$work"' EXIT
    roost sandbox up --name "$sandbox" "$@"
    connect s1
}

# connect <server>: directs all clients to a manager.
connect() {
    export ROOST_SOCKET=/var/lib/roost-sandbox/$sandbox/$1/run/roost/api.sock
    (umask 077 && roost kubeconfig --address "10.200.0.${1#s}" >"$KUBECONFIG")
}

# await <claim> <pattern> <command>...: repeats a command for up to three minutes, until its output or error matches the pattern.
await() {
    local started=$SECONDS output
    until output=$("${@:3}" 2>&1 || true) && [[ $output =~ $2 ]]; do
        if ((SECONDS - started > 180)); then
            printf 'FAILED: %s\n%s\n' "$1" "$output" >&2
            return 1
        fi
        sleep 1
    done
    echo "ok: $1 ($((SECONDS - started)) s)"
}

# diagnose <namespace>: prints the pods, their last output and the events.
diagnose() {
    kubectl -n "$1" get pods,events || true
    for pod in $(kubectl -n "$1" get pods -o name); do kubectl -n "$1" logs "$pod" --all-containers --prefix --tail 25 || true; done
}

# import_programs <image> <program>...: imports the folder $work/<image> with these programs, their libraries and busybox.
import_programs() {
    local root=$work/$1
    install -D -t "$root/usr/bin" "${@:2}"
    install -D -t "$root/bin" /bin/busybox
    install -d -m 1777 "$root/tmp"
    for applet in $(/bin/busybox --list); do [[ -e $root/bin/$applet ]] || ln -s busybox "$root/bin/$applet"; done
    # ldd fails for static programs, and omits the loader of one that needs no library, so the shell supplies that.
    { find "$root" -type f \( -path '*/bin/*' -o -name '*.so' \) -exec ldd /bin/sh {} + 2>/dev/null || true; } |
        sed -nE 's,.*[[:space:]](/(usr/)?lib[^ ]*) \(.*,\1,p' | sort -u | xargs -r cp --parents --dereference -t "$root"
    tar --create --directory "$root" . | roost image import - --name "$1"
    roost image share "$1"
    rm -r "$root"
}

# import_python <image>: imports the folder $work/<image> with the host's Python and OpenSSL.
import_python() {
    local library
    library=$(/usr/bin/python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
    tar --create --directory / --exclude 'config-*' --exclude test "${library#/}" | tar --extract --directory "$work/$1"
    import_programs "$1" /usr/bin/python3 /usr/bin/openssl
}
