FROM base
COPY --chmod=0600 src/a.txt /file
COPY --chmod=755 src /folder
COPY --chmod=4750 --chown=1:2 src/b.txt /setuid
