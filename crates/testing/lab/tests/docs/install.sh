# Installs $binary on a sandbox's server. Overlays keep that, and what pages write to /etc, away from the real machine.
for folder in /etc /usr/local; do
    layer=$PWD/$(hostname)$folder
    mkdir -p "$layer"/{upper,work}
    mount -t overlay -o "lowerdir=$folder,upperdir=$layer/upper,workdir=$layer/work" overlay $folder
done
ln -sf "$binary" /usr/local/bin/roost
cp -r "$examples" .
# An error page must fail the test. A container without a health check may not listen yet.
printf '%s\n' fail silent show-error retry-connrefused 'retry = 3' 'noproxy = *' >.curlrc
