content_type_overrides:
  application/x-tar: application/octet-stream
  application/openmetrics-text: text/plain
post_hooks: []
