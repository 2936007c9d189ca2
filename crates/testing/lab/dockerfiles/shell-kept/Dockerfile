FROM base AS one
SHELL ["/bin/sh", "-e", "-u", "-c"]
FROM one
RUN echo $- > /flags
CMD echo in shell
