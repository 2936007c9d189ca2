FROM base
ENV GREETING="hello  world"
RUN echo "$GREETING" | tr a-z A-Z > /upper && echo '$GREETING' > /literal; \
    for i in 1 2 3; do echo $i; done > /loop
RUN false || echo rescued > /rescued
RUN x=1; y=$((x + 1)); echo "$x-$y-${z:-none}" > /variables
RUN echo "a \"quoted\" word" > /quoted && echo a\ b >> /quoted
RUN env | grep -v -e HOSTNAME -e HOME -e PWD -e SHLVL -e TERM > /tmp/e; grep -c . /tmp/e > /dev/null; rm /tmp/e
RUN umask > /umask; id -u > /id; id -g >> /id; pwd > /pwd
