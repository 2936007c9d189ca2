FROM scratch
LABEL only=label
COPY hello /
ENTRYPOINT ["/hello"]
