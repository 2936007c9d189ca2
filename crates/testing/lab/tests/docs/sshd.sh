# Lets root log in from every server of the sandbox to every other.
[ -e key ] || ssh-keygen -qt ed25519 -N '' -f key
printf '%s\n' "IdentityFile $PWD/key" "UserKnownHostsFile $PWD/known" >/etc/ssh/ssh_config
printf '%s\n' "HostKey $PWD/key" "AuthorizedKeysFile $PWD/key.pub" 'StrictModes no' 'SetEnv HOME=/run' \
    'KexAlgorithms curve25519-sha256' >/etc/ssh/sshd_config
chmod 755 /run
mkdir -p /run/sshd
/usr/sbin/sshd -E /run/sshd.log
