FROM base AS parent
ONBUILD RUN echo trigger > /triggered
RUN echo parent > /parent
FROM parent AS child
RUN cat /triggered > /child
FROM child
RUN echo grandchild > /grandchild
