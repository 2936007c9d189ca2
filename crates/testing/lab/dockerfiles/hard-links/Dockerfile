FROM base
RUN echo one > /one && ln /one /two && mkdir /d && ln /one /d/three
RUN echo lower > /lower
RUN ln /lower /upper
RUN ln /lower /higher && echo changed >> /higher
RUN rm /two
COPY linked /linked
