FROM base AS broken
RUN false
FROM base AS good
RUN echo good > /good
