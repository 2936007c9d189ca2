FROM base
RUN mkdir -p /from/sub && echo 1 > /from/one && echo 2 > /from/sub/two
RUN busybox mv /from /to && busybox mv /to/one /to/uno
RUN busybox mv /www /web
