k9s:
  skipLatestRevCheck: true
