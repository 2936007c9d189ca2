FROM base
RUN echo last words; exit 7
