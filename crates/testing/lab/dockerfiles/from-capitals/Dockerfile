FROM base AS Build
RUN echo x > /x
FROM build AS next
COPY --from=BUILD /x /y
