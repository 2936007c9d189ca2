FROM base
RUN --mount=type=cache,target=/cache,id=corpus echo found > /cache/left; ls /cache > /first
RUN --mount=type=cache,target=/cache,id=corpus cat /cache/left > /second
RUN ls -A /cache > /third; true
