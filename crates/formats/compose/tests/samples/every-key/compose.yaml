# Every key of the specification, apart from include and extends, which have samples of their own.
version: "3.9"
name: Every Key
x-note: {text: <kept> & printed, count: 2, share: 0.5}
services:
  app:
    annotations: [team=web]
    attach: false
    blkio_config:
      weight: 300
      weight_device: [{path: /dev/sda, weight: 400}]
      device_read_bps: [{path: /dev/sda, rate: 12mb}]
      device_read_iops: [{path: /dev/sda, rate: 120}]
      device_write_bps: [{path: /dev/sda, rate: 1024k}]
      device_write_iops: [{path: /dev/sda, rate: 30}]
    build:
      context: ./app
      dockerfile: Dockerfile.prod
      entitlements: [network.host]
      args: {RELEASE: 3, FROM_SHELL: , UNSET: }
      provenance: true
      sbom: generator=scanner
      ssh: [default]
      labels: [built=yes]
      cache_from: [app:cache]
      cache_to: ["type=local,dest=cache"]
      no_cache: true
      no_cache_filter: assets
      additional_contexts: [shared=../shared, base=docker-image://debian, tool=service:tool]
      pull: true
      extra_hosts: {mirror: 192.0.2.9}
      isolation: default
      network: host
      target: release
      secrets: [token]
      shm_size: 64m
      tags: [app:1, app:latest]
      ulimits: {nofile: 1024}
      platforms: [linux/amd64, linux/arm64]
      privileged: true
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    cgroup: private
    cgroup_parent: apps
    command: serve --port 80
    configs: [banner, {source: site, target: /etc/site.conf, uid: "10", gid: "20", mode: 0440}, mode, shared]
    container_name: the-app
    cpu_count: 2
    cpu_percent: 50
    cpu_period: 100000
    cpu_quota: 50000
    cpu_rt_period: 1000
    cpu_rt_runtime: 400
    cpu_shares: 512
    cpus: 0.3
    cpuset: 0-1
    credential_spec: {config: banner, file: account.json, registry: account}
    depends_on:
      db: {condition: service_healthy, restart: true}
      tool: {condition: service_completed_successfully, required: false}
    develop:
      watch:
        - {path: ./src, action: sync, target: /src, ignore: "*.tmp", include: ["*.py"], initial_sync: true}
        - {path: ./conf, action: sync+exec, target: /conf, exec: {command: reload now}}
    device_cgroup_rules: ["c 1:3 mr"]
    devices: [/dev/fuse, {source: /dev/sda, target: /dev/xvda, permissions: r}]
    dns: 192.0.2.53
    dns_opt: [use-vc]
    dns_search: shop.example
    domainname: shop.example
    entrypoint: [/init]
    env_file: [{path: absent.env, required: false, format: raw}]
    environment: {MODE: live}
    expose: [9000, 9100-9101/udp]
    external_links: ["legacy:old"]
    extra_hosts: ["gateway:host-gateway", "six=[2001:db8::1]"]
    gpus: all
    group_add: [mail, 44]
    healthcheck: {test: curl -f localhost, interval: 90s, timeout: 500ms, retries: 3, start_period: 1h, start_interval: 1.5s}
    hostname: app
    image: app
    init: true
    ipc: shareable
    isolation: default
    label_file: app.labels
    labels: {tier: front}
    links: ["db:database"]
    logging: {driver: json-file, options: {max-file: 3}}
    mac_address: 02:00:00:00:00:01
    mem_limit: 1.5g
    mem_reservation: 256M
    mem_swappiness: 10
    memswap_limit: -1
    models: {writer: {endpoint_var: WRITER_URL, model_var: WRITER}}
    networks:
      outside:
      back:
        aliases: [api]
        driver_opts: {mtu: 1400}
        gw_priority: 1
        interface_name: eth7
        ipv4_address: 172.28.0.5
        ipv6_address: 2001:db8::5
        link_local_ips: [169.254.0.5]
        mac_address: 02:00:00:00:00:02
        priority: 10
    oom_kill_disable: true
    oom_score_adj: -500
    pid: host
    pids_limit: 100
    platform: linux/amd64
    ports: [{name: web, mode: host, host_ip: 127.0.0.1, target: 80, published: 8080, protocol: tcp, app_protocol: http}]
    post_start: [{command: warm up, user: root, privileged: true, working_dir: /, environment: [FAST=1]}]
    pre_start:
      - {command: migrate, user: root, privileged: true, working_dir: /, environment: {STEP: 1}, per_replica: true}
      - {image: checker}
    pre_stop: [{command: [drain]}]
    privileged: true
    profiles: [main]
    pull_policy: if_not_present
    pull_refresh_after: 1h
    read_only: true
    restart: on-failure:3
    runtime: runc
    scale: 1
    secrets: [password, {source: vault, target: key, mode: "0400"}]
    security_opt: ["no-new-privileges:true"]
    shm_size: 2gb
    stdin_open: true
    stop_grace_period: 1d
    stop_signal: SIGINT
    storage_opt: {size: 20G}
    sysctls: {net.core.somaxconn: 1024}
    tmpfs: /run
    tty: true
    ulimits: {nproc: 500, nofile: {soft: 1024, hard: 2048}}
    use_api_socket: true
    user: "1000:1000"
    userns_mode: host
    uts: host
    volumes:
      - type: bind
        source: ./site
        target: /site/
        read_only: true
        consistency: cached
        bind: {selinux: z, propagation: rshared, create_host_path: false, recursive: readonly}
      - {type: volume, source: data, target: /data, volume: {labels: [use=data], nocopy: true, subpath: app}}
      - {type: tmpfs, target: /tmp, tmpfs: {size: 1m, mode: 01777}}
      - {type: image, source: assets, target: /assets, image: {subpath: public}}
      - archive:/archive
    volumes_from: ["db:ro", "container:legacy"]
    working_dir: /srv
    x-owner: shop
  db:
    image: postgres
    healthcheck: {disable: true}
    deploy:
      mode: replicated
      replicas: 2
      endpoint_mode: dnsrr
      labels: {tier: back}
      update_config: &rollout {parallelism: 1, delay: 10s, failure_action: pause, monitor: 1m, max_failure_ratio: 0.1, order: start-first}
      rollback_config: *rollout
      restart_policy: {condition: any, delay: 5s, max_attempts: 0, window: 2m}
      placement: {constraints: [node.role==worker], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 1}
      resources:
        limits: {cpus: "1.5", memory: 1G, pids: 50}
        reservations:
          cpus: 0.25
          memory: 20M
          generic_resources: [{discrete_resource_spec: {kind: ssd, value: 2}}]
          devices: [{capabilities: [gpu], driver: nvidia, count: 1, options: {shared: false}}, {capabilities: [tpu], device_ids: ["0"]}]
  tool:
    build: {dockerfile_inline: "FROM debian\nRUN true\n"}
    network_mode: service:db
  queue:
    provider: {type: cloud, options: {size: 2, zones: [a, b]}}
networks:
  outside: {external: true}
  back:
    name: backbone
    driver: bridge
    driver_opts: {mtu: 1400}
    ipam:
      driver: default
      config: [{subnet: 172.28.0.0/16, gateway: 172.28.0.1, ip_range: 172.28.5.0/24, aux_addresses: {router: 172.28.0.2}}]
      options: {mode: flat}
    internal: true
    attachable: true
    labels: [zone=back]
    enable_ipv4: true
    enable_ipv6: false
volumes:
  data: {name: app-data, driver: local, driver_opts: {type: none, o: bind, device: ./data}, labels: {backup: true}}
  archive: {external: {name: old-archive}}
  unused:
secrets:
  password: {name: db-password, file: ./password.txt, labels: [rotate=yes], driver: store, driver_opts: {ttl: 5}, template_driver: golang}
  token: {environment: FROM_SHELL}
  vault: {external: true}
configs:
  banner: {name: greeting, content: "Hello from ${COMPOSE_PROJECT_NAME}\n", labels: {lang: en}, template_driver: golang}
  site: {file: site.conf}
  mode: {environment: FROM_SHELL}
  shared: {external: true}
models:
  writer: {name: writer, model: example/writer, context_size: 2048, runtime_flags: [--quiet]}
