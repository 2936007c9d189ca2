services:
  root: {user: "${FROM_SHELL}", volumes: ["./files:/files"]}
