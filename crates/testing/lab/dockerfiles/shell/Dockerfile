FROM base
SHELL ["/bin/sh", "-e", "-c"]
RUN echo $- > /flags
SHELL ["/bin/busybox", "sh", "-x", "-c"]
RUN echo $- >> /flags
CMD echo by busybox
HEALTHCHECK CMD echo healthy
SHELL ["/bin/sh", "-c"]
ENTRYPOINT echo entry
