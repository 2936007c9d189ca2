include: [{path: [open.yaml, closed.yaml]}]
