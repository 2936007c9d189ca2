FROM base
COPY src /src
