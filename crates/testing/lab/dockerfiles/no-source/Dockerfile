FROM base
RUN echo x > /x
COPY missing /y
