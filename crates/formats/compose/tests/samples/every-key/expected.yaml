name: everykey
services:
  app:
    profiles:
      - main
    annotations:
      team: web
    attach: false
    build:
      context: /samples/every-key/app
      dockerfile: Dockerfile.prod
      entitlements:
        - network.host
      args:
        FROM_SHELL: shell
        RELEASE: "3"
      provenance: "true"
      sbom: generator=scanner
      ssh:
        - default
      labels:
        built: 'yes'
      cache_from:
        - app:cache
      cache_to:
        - type=local,dest=cache
      no_cache: true
      no_cache_filter:
        - assets
      additional_contexts:
        base: docker-image://debian
        shared: /samples/shared
        tool: service:tool
      pull: true
      extra_hosts:
        - mirror=192.0.2.9
      isolation: default
      network: host
      target: release
      secrets:
        - source: token
      shm_size: "67108864"
      tags:
        - app:1
        - app:latest
      ulimits:
        nofile: 1024
      platforms:
        - linux/amd64
        - linux/arm64
      privileged: true
    develop:
      watch:
        - path: /samples/every-key/src
          action: sync
          target: /src
          include:
            - '*.py'
          ignore:
            - '*.tmp'
          initial_sync: true
        - path: /samples/every-key/conf
          action: sync+exec
          target: /conf
          exec:
            command:
              - reload
              - now
    blkio_config:
      weight: 300
      weight_device:
        - path: /dev/sda
          weight: 400
      device_read_bps:
        - path: /dev/sda
          rate: "12582912"
      device_read_iops:
        - path: /dev/sda
          rate: "120"
      device_write_bps:
        - path: /dev/sda
          rate: "1048576"
      device_write_iops:
        - path: /dev/sda
          rate: "30"
    cap_add:
      - NET_ADMIN
    cap_drop:
      - ALL
    cgroup_parent: apps
    cgroup: private
    cpu_count: 2
    cpu_percent: 50
    cpu_period: 100000
    cpu_quota: 50000
    cpu_rt_period: 1000
    cpu_rt_runtime: 400
    cpus: 0.3
    cpuset: 0-1
    cpu_shares: 512
    command:
      - serve
      - --port
      - "80"
    configs:
      - source: banner
      - source: site
        target: /etc/site.conf
        uid: "10"
        gid: "20"
        mode: "0440"
      - source: mode
      - source: shared
    container_name: the-app
    credential_spec:
      config: banner
      file: account.json
      registry: account
    depends_on:
      db:
        condition: service_healthy
        restart: true
        required: true
      tool:
        condition: service_completed_successfully
        required: false
    device_cgroup_rules:
      - c 1:3 mr
    devices:
      - source: /dev/fuse
        target: /dev/fuse
        permissions: rwm
      - source: /dev/sda
        target: /dev/xvda
        permissions: r
    dns:
      - 192.0.2.53
    dns_opt:
      - use-vc
    dns_search:
      - shop.example
    domainname: shop.example
    entrypoint:
      - /init
    environment:
      MODE: live
    expose:
      - "9000"
      - 9100-9101/udp
    external_links:
      - legacy:old
    extra_hosts:
      - gateway=host-gateway
      - six=2001:db8::1
    group_add:
      - mail
      - "44"
    gpus:
      - count: -1
    hostname: app
    healthcheck:
      test:
        - CMD-SHELL
        - curl -f localhost
      timeout: 500ms
      interval: 1m30s
      retries: 3
      start_period: 1h0m0s
      start_interval: 1.5s
    image: app
    init: true
    ipc: shareable
    isolation: default
    labels:
      owner: the shop
      tier: front
    label_file:
      - /samples/every-key/app.labels
    links:
      - db:database
    logging:
      driver: json-file
      options:
        max-file: "3"
    mem_limit: "1610612736"
    mem_reservation: "268435456"
    memswap_limit: "-1"
    mem_swappiness: "10"
    mac_address: '02:00:00:00:00:01'
    models:
      writer:
        endpoint_var: WRITER_URL
        model_var: WRITER
    networks:
      back:
        aliases:
          - api
        driver_opts:
          mtu: "1400"
        gw_priority: 1
        interface_name: eth7
        ipv4_address: 172.28.0.5
        ipv6_address: 2001:db8::5
        link_local_ips:
          - 169.254.0.5
        mac_address: '02:00:00:00:00:02'
        priority: 10
      outside: null
    oom_kill_disable: true
    oom_score_adj: -500
    pid: host
    pids_limit: 100
    platform: linux/amd64
    ports:
      - name: web
        mode: host
        host_ip: 127.0.0.1
        target: 80
        published: "8080"
        protocol: tcp
        app_protocol: http
    privileged: true
    pull_policy: missing
    read_only: true
    restart: on-failure:3
    runtime: runc
    scale: 1
    secrets:
      - source: password
        target: /run/secrets/password
      - source: vault
        target: key
        mode: "0400"
    security_opt:
      - no-new-privileges:true
    shm_size: "2147483648"
    stdin_open: true
    stop_grace_period: 24h0m0s
    stop_signal: SIGINT
    storage_opt:
      size: 20G
    sysctls:
      net.core.somaxconn: "1024"
    tmpfs:
      - /run
    tty: true
    ulimits:
      nofile:
        soft: 1024
        hard: 2048
      nproc: 500
    use_api_socket: true
    user: 1000:1000
    userns_mode: host
    uts: host
    volumes:
      - type: bind
        source: /samples/every-key/site
        target: /site
        read_only: true
        consistency: cached
        bind:
          selinux: z
          propagation: rshared
          create_host_path: false
          recursive: readonly
      - type: volume
        source: data
        target: /data
        volume:
          labels:
            use: data
          nocopy: true
          subpath: app
      - type: tmpfs
        target: /tmp
        tmpfs:
          size: "1048576"
          mode: 1023
      - type: image
        source: assets
        target: /assets
        image:
          subpath: public
      - type: volume
        source: archive
        target: /archive
        volume: {}
    volumes_from:
      - db:ro
      - container:legacy
    working_dir: /srv
    pre_start:
      - command:
          - migrate
        image: app
        user: root
        privileged: true
        working_dir: /
        environment:
          STEP: "1"
        per_replica: true
      - image: checker
    post_start:
      - command:
          - warm
          - up
        user: root
        privileged: true
        working_dir: /
        environment:
          FAST: "1"
    pre_stop:
      - command:
          - drain
    x-owner: shop
  db:
    deploy:
      mode: replicated
      replicas: 2
      labels:
        tier: back
      update_config:
        parallelism: 1
        delay: 10s
        failure_action: pause
        monitor: 1m0s
        max_failure_ratio: 0.1
        order: start-first
      rollback_config:
        parallelism: 1
        delay: 10s
        failure_action: pause
        monitor: 1m0s
        max_failure_ratio: 0.1
        order: start-first
      resources:
        limits:
          cpus: 1.5
          memory: "1073741824"
          pids: 50
        reservations:
          cpus: 0.25
          memory: "20971520"
          devices:
            - capabilities:
                - gpu
              driver: nvidia
              count: 1
              options:
                shared: "false"
            - capabilities:
                - tpu
              device_ids:
                - "0"
          generic_resources:
            - discrete_resource_spec:
                kind: ssd
                value: 2
      restart_policy:
        condition: any
        delay: 5s
        max_attempts: 0
        window: 2m0s
      placement:
        constraints:
          - node.role==worker
        preferences:
          - spread: node.labels.zone
        max_replicas_per_node: 1
      endpoint_mode: dnsrr
    healthcheck:
      disable: true
    image: postgres
    networks:
      default: null
  queue:
    provider:
      type: cloud
      options:
        size:
          - "2"
        zones:
          - a
          - b
  tool:
    build:
      context: /samples/every-key
      dockerfile_inline: |
        FROM debian
        RUN true
    depends_on:
      db:
        condition: service_started
        restart: true
        required: true
    network_mode: service:db
networks:
  back:
    name: backbone
    driver: bridge
    driver_opts:
      mtu: "1400"
    ipam:
      driver: default
      config:
        - subnet: 172.28.0.0/16
          gateway: 172.28.0.1
          ip_range: 172.28.5.0/24
          aux_addresses:
            router: 172.28.0.2
      options:
        mode: flat
    internal: true
    attachable: true
    labels:
      zone: back
    enable_ipv4: true
    enable_ipv6: false
  default:
    name: everykey_default
  outside:
    name: outside
    external: true
volumes:
  archive:
    name: old-archive
    external: true
  data:
    name: app-data
    driver: local
    driver_opts:
      device: /samples/every-key/data
      o: bind
      type: none
    labels:
      backup: "true"
secrets:
  password:
    name: db-password
    file: /samples/every-key/password.txt
    labels:
      rotate: 'yes'
    driver: store
    driver_opts:
      ttl: "5"
    template_driver: golang
  token:
    name: everykey_token
    environment: FROM_SHELL
  vault:
    name: vault
    external: true
configs:
  banner:
    name: greeting
    content: |
      Hello from everykey
    labels:
      lang: en
    template_driver: golang
  mode:
    name: everykey_mode
    environment: FROM_SHELL
  shared:
    name: shared
    external: true
  site:
    name: everykey_site
    file: /samples/every-key/site.conf
models:
  writer:
    name: writer
    model: example/writer
    context_size: 2048
    runtime_flags:
      - --quiet
x-note:
  count: 2
  share: 0.5
  text: <kept> & printed
