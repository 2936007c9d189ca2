FROM base
ADD plain.tar /tar/
ADD plain.tar /
COPY plain.tar /copied/
