# escape=`
FROM base
RUN echo one > /one && `
    echo two > /two
ENV WIN=C:\dir QUOTED="a `"b`" c" LITERAL=`$BASE
RUN echo 'a\nb' > /backslash
