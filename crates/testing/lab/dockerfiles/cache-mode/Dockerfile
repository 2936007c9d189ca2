FROM base
COPY run.sh /run.sh
RUN cat /proc/sys/kernel/random/uuid > /after
