FROM base
RUN [ -e /bin/sh ] && echo "is there" > /said
RUN ['touch'] || echo "no list" >> /said
