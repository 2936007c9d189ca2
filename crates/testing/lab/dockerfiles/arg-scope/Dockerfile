ARG GLOBAL=global
FROM base AS one
ARG LOCAL=local
ARG GIVEN=default
ARG NONE
RUN echo "$GLOBAL-$LOCAL-$GIVEN-$NONE" > /one
FROM base
RUN echo "$GLOBAL-$LOCAL-$GIVEN" > /two
ARG GLOBAL
ARG GIVEN
RUN echo "$GLOBAL-$GIVEN" > /three
ARG CHAIN=${GLOBAL}-chained
LABEL chain=$CHAIN
COPY --from=one /one /one
