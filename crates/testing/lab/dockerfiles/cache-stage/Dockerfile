FROM base AS made
COPY input /input
RUN head -n 1 /input > /output && touch -d "2001-01-01 00:00:00" /output
FROM base
COPY --from=made /output /output
RUN cat /proc/sys/kernel/random/uuid > /after
