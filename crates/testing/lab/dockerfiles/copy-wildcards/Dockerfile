FROM base
COPY src/*.txt /star/
COPY src/?.md /question/
COPY src/[a-b].txt /class/
COPY src/[^a].txt /not/
COPY src/*/*.txt /two/
COPY s*c/sub /folder/
COPY src/* /all/
