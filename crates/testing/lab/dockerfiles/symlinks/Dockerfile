FROM base
COPY src /src
ADD src /added
