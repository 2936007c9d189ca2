ARG WHICH=nothing
ARG TAG
ARG NAME=from-default
FROM ${WHICH} AS one
ARG NAME
ARG TAG=of-stage
RUN echo "name=$NAME tag=$TAG which=$WHICH" > /said
FROM one
RUN echo "name=$NAME" >> /said
