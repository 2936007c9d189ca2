FROM base AS one
COPY large /large
FROM base
COPY --from=one /large /again
