services:
  forms:
    image: app:${TAG}
    tty: ${TTY:-yes}
    scale: ${COUNT:-2}
    labels:
      $KEY: keys are not interpolated
      plain: $TAG-${TAG} $$TAG $ $1 [$UNSET]
      default: ${EMPTY:-a} ${EMPTY-b} ${UNSET-c} ${UNSET:-${ALSO_UNSET:-$TAG}} ${UNSET:-{"d":1}}
      other: ${EMPTY:+a} ${EMPTY+b} ${UNSET+c} ${TAG:+d}
      required: ${TAG:?give a tag} ${EMPTY?}
      shell: ${FROM_SHELL} ${DERIVED}
  files:
    image: a
    env_file: [first.env, second.env, {path: raw.env, format: raw}]
    environment: [OWN=environment, TAG, HIDDEN, EMPTY=]
