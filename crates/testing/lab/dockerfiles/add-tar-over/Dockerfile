FROM base
RUN mkdir -p /to/in && echo old > /to/in/file && echo kept > /to/in/kept && mkdir /real && ln -s /real /through
ADD over.tar /to
ADD over.tar /through
