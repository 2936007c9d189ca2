# at the top

FROM base
# between
RUN echo one \
    # within
    two \

    three \
# at the margin
    four > /words
   RUN echo indented > /indented
RUN echo "# no comment" > /hash # for the shell
ENV A=#a B="b#c"
RUN echo end \
# last