FROM base
ENV NAME=value
RUN ["/bin/sh", "-c", "echo $NAME > /by-shell"]
RUN ["touch", "/$NAME"]
RUN ["sh", "-c", "echo \"tab\there\" > /json"]
RUN [ "mkdir" , "-p", "/a b/c" ]
