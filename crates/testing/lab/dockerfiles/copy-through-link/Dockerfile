FROM base
RUN mkdir -p /real/inner /other && ln -s real /relative && ln -s /real/inner /absolute && ln -s ../../../../other /real/climbs
COPY src/a.txt /relative/
COPY src/b.txt /absolute/renamed
COPY src/c.md /real/climbs/
COPY src /relative
ADD src/sub /absolute/
