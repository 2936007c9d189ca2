FROM base
ENV DIR=/var/lib
RUN mkdir -m 0700 /there
WORKDIR /a
WORKDIR b
WORKDIR ../c/./d
RUN pwd > /pwd-1
WORKDIR $DIR/app
RUN pwd > /pwd-2
WORKDIR /there
WORKDIR /with/slash/
RUN pwd > /pwd-3
WORKDIR "/quoted dir"
RUN pwd > /pwd-4
WORKDIR x
