FROM base
COPY src /one
COPY src/ /two/
COPY src/. /three
COPY src/a.txt /four
COPY src/a.txt /five/
COPY src/a.txt /www
COPY src /www
COPY src/sub /six/seven/eight
COPY . /whole/
COPY /src/b.txt /absolute
WORKDIR /work
COPY src/a.txt .
COPY src/b.txt here/
COPY src/c.md renamed.md
