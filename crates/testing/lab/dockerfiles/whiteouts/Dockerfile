FROM base
RUN mkdir -p /a/b /c && echo 1 > /a/b/one && echo 2 > /a/two && echo 3 > /c/three && echo 4 > /four
RUN rm /a/b/one /four
RUN rm -r /c
RUN echo anew > /four && rm /a/two && mkdir /a/two && echo x > /a/two/x
RUN rm -r /a/two && ln -s b /a/two
