FROM base
COPY --link src /linked
COPY --link --chown=3:4 src/a.txt /new/folder/
