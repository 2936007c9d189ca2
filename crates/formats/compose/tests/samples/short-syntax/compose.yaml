services:
  ports:
    image: a
    ports: [80, 22:22, 81-82, "9000-9009:83", "[::1]:1:2", "127.0.0.1::5", "98-101:98-101/UDP", 80/tcp]
  volumes:
    image: a
    volumes: [/anonymous/, "data:/data:nocopy", ".:/src:ro,Z,cached", "../up:/up:rslave", "~/notes:/notes", 'C:\files:/files']
    devices: ["/dev/a:/dev/b", "/dev/c:/dev/d:r", vendor.example/gpu=all]
  words:
    build: https://git.example/shop.git#main
    command: sh -c 'echo "$$HOME" && true' a\ b "" "c\"d" #kept $$(date +%s)
    entrypoint: ""
    dns: ""
  operator:
    image: a
    command: migrate && serve
    entrypoint: run "#1" $$(date +%s) `id -u` 2>log
  scalars:
    image: a
    restart: no
    environment: {ON: on, OCTAL: 0755, HEX: 0x1f, VERSION: 1.10, LARGE: 1e6, GROUPED: 1_000, TRUTH: True, TEXT: !!str 1.10, TIME: 1:30}
volumes:
  data:
