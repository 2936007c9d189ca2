FROM --platform=$BUILDPLATFORM base AS one
ARG TARGETARCH
ARG TARGETOS
RUN echo "$TARGETOS/$TARGETARCH" > /platform
FROM --platform=linux/amd64 base
COPY --from=one /platform /platform
