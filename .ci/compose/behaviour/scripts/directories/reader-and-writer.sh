# shellcheck shell=bash
# Read-only mounts of a written directory, of its parent and of its child show new files at once.
mkdir -p site/uploads/images
cat >compose.yaml <<'END'
services:
  app: {image: bb, command: serve, volumes: [./site/uploads:/uploads]}
  web: {image: bb, command: serve, volumes: ['./site:/parent:ro', './site/uploads:/same:ro', './site/uploads/images:/child:ro']}
END
compose up -d
shell app 'touch /uploads/images/new'
inside web 'find /parent /same /child -type f'
