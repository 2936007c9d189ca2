FROM base
COPY escape /copied
