FROM base
COPY secret /x
