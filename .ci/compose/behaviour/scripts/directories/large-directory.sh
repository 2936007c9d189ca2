# shellcheck shell=bash
# A written directory may have large files, and many.
mkdir data
head -c 20M /dev/zero >data/large
touch data/{1..1500}
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [./data:/data]}
END
compose up -d
inside app 'wc -c </data/large; ls /data | wc -l'
