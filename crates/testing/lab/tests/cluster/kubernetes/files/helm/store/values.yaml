image: app:1
# The exit code of the hook that runs before an installation or upgrade.
exitCode: 0
