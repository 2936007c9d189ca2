FROM base
RUN mkdir -p /over/sub && echo old > /over/a.txt && chmod 600 /over/a.txt && echo kept > /over/kept && chmod 700 /over /over/sub
COPY src /over
COPY src/a.txt /www/index.html
