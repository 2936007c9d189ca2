FROM base
ARG NAME=arg
ENV NAME=env
RUN echo "$NAME" > /env-last
ENV OTHER=env
ARG OTHER=arg
RUN echo "$OTHER" > /arg-last
LABEL name=$NAME other=$OTHER
