FROM base
RUN touch /setuid && chmod 4755 /setuid && touch /setgid && chmod 2755 /setgid && mkdir /sticky && chmod 1777 /sticky
RUN busybox mkfifo /pipe && mkdir -m 0700 /closed && mkdir /empty && touch /none && chmod 000 /none
RUN busybox chown 1000:1000 /setgid && busybox chown -h 7:8 /bin/awk
