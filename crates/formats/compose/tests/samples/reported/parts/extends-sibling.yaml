services:
  extends-in-an-include: {extends: {file: ./base.yaml, service: base}}
