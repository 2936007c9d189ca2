FROM scratch
ADD root.tar /
RUN echo x > /x
RUN echo changed > /etc/hosts; cat /etc/hosts > /seen
RUN --mount=type=tmpfs,target=/new/mount/point true
