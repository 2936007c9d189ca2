FROM base
RUN p=/; for i in $(seq 40); do p=$p/folder-number-$i; done; mkdir -p $p && echo deep > $p/file && ln -s $p/file /to-deep && ln $p/file /hard
COPY src /copied
