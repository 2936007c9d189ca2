FROM base AS made
RUN mkdir -p /out/sub && echo 1 > /out/one && busybox chown 5:6 /out/one && chmod 640 /out/one && touch -d "2010-10-10 10:10:10" /out/one
RUN ln -s one /out/link && echo 2 > /out/sub/two
FROM base
COPY --from=made /out /stage
COPY --from=0 out/one /number
COPY --from=base /www/index.html /image/
COPY --from=made /out/*o* /stars/
