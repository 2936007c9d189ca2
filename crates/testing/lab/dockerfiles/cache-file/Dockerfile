FROM base
RUN cat /proc/sys/kernel/random/uuid > /before
COPY used /used
RUN cat /proc/sys/kernel/random/uuid > /after
