FROM base
ENV NAME a value with   blanks = and "quotes"
ENV OTHER 'x'
ENV THIRD $BASE and more
LABEL key value of label
RUN echo "$NAME" > /name
