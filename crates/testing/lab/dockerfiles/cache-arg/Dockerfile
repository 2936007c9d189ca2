FROM base
RUN cat /proc/sys/kernel/random/uuid > /before
ARG NUMBER=1
RUN cat /proc/sys/kernel/random/uuid > /unnamed
RUN echo $NUMBER; cat /proc/sys/kernel/random/uuid > /named
