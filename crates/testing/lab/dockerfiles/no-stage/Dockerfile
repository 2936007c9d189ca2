FROM base AS build
FROM base
COPY --from=2 /a /b
