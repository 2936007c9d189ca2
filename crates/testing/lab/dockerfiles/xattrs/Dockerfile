FROM base
COPY src /copied
ADD packed.tar /added/
RUN chmod 700 /copied/user
FROM base
COPY --from=0 /copied /again
