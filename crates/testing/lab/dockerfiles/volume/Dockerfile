FROM base
RUN mkdir -p /data/before && echo 1 > /data/before/file
VOLUME /data
VOLUME ["/json/a", "/json/b c"]
VOLUME /one /two
RUN echo 2 > /data/after; echo changed > /data/before/file
COPY Dockerfile /data/copied
