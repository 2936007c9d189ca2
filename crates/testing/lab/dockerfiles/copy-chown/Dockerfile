FROM base
RUN echo "app:x:50:60::/:/bin/sh" >> /etc/passwd && echo "staff:x:70:" >> /etc/group
COPY --chown=user:user src /names
COPY --chown=1234:5678 src /numbers
COPY --chown=app src/a.txt /only-user
COPY --chown=app:staff src/a.txt /both
COPY --chown=99 src/a.txt /only-number
COPY --chown=app:71 src/a.txt /mixed
ENV WHO=user
COPY --chown=$WHO src/a.txt /variable
USER user
COPY src/a.txt /not-the-users
