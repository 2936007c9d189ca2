# Makes a sandbox's server a machine of its own without Roost and BIRD. Runs in the lab's folder; the argument is bird2's package.
for folder in etc usr home var/cache var/log; do
    mkdir -p upper/$folder work/$folder
    mount -t overlay -o lowerdir=/$folder,upperdir="$PWD/upper/$folder",workdir="$PWD/work/$folder" overlay /$folder
done
rm -rf /usr/local/bin/roost /usr/bin/roost /usr/local/lib/roost /etc/apt/sources.list.d /etc/apt/apt.conf.d/* /var/lib/apt/lists/*
rm -f /var/lib/dpkg/triggers/File
echo "127.0.0.1 $(hostname)" >>/etc/hosts
dpkg --purge bird2

# The sandbox has no way out, so apt gets a local source.
mkdir /home/mirror
cp "$1" /home/mirror/bird2.deb
cd /home/mirror
{
    dpkg-deb --field bird2.deb
    printf 'Filename: ./bird2.deb\nSize: %s\nSHA256: %s\n' "$(stat -c %s bird2.deb)" "$(sha256sum <bird2.deb | cut -c -64)"
} >Packages
echo 'deb [trusted=yes] file:/home/mirror ./' >/etc/apt/sources.list

for user in free asked jumper; do useradd -m -p '*' -s /bin/bash $user; done
useradd -m -p '*' -s /bin/tcsh csh
useradd -m -p '*' -s /usr/bin/fish fish
for user in asked csh; do printf '%s\n' "$user:$2"; done | chpasswd -c SHA256
printf '%s\n' 'Defaults use_pty' 'root,asked,csh ALL=(ALL) ALL' 'free,jumper,fish ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers
for user in free asked; do
    printf '%s\n' 'printf "Welcome \377\nno newline"; echo grumble >&2; umask 077; PATH=/usr/bin' >/home/$user/.bashrc
done
