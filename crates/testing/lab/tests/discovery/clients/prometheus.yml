global:
  scrape_interval: 1s
scrape_configs:
  - job_name: site
    dns_sd_configs:
      - names: [_site._tcp.service.consul]
        refresh_interval: 1s
