# SyntaX=example/frontend:1
# check=skip=all
# a comment
# escape=`
FROM base
RUN echo a \
    b > /joined
