FROM base
RUN mkdir -p /o/sub && echo 1 > /o/one && echo 2 > /o/sub/two && chmod 700 /o
RUN rm -r /o && mkdir /o && echo 3 > /o/three
RUN rm -r /o && mkdir -p /o/sub && chmod 711 /o
COPY Dockerfile /o/sub/
RUN rm -r /www; mkdir /www
