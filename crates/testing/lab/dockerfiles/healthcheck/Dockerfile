FROM base
HEALTHCHECK CMD true
HEALTHCHECK --interval=1m30s --timeout=5s --start-period=500ms --retries=7 CMD ["wget", "-q", "http://localhost/"]
