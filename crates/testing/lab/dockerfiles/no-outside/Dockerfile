FROM base
COPY ../secrets /secrets
