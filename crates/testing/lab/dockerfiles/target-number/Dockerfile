FROM base
RUN echo zero > /zero
FROM base
RUN false
