content_type_overrides:
  application/x-tar: application/octet-stream
  application/x-git-receive-pack-advertisement: application/octet-stream
  application/x-git-receive-pack-result: application/octet-stream
  application/openmetrics-text: text/plain
post_hooks: []
