FROM base
ADD src/a.txt /file
ADD src /folder/
ADD --chown=user:user src/*.txt /chown/
ADD --chmod=700 src/b.txt /chmod
ADD ["src/c.md", "/json/"]
