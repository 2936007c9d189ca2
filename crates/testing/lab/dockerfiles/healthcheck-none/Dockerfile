FROM base AS one
HEALTHCHECK --interval=5s CMD wget -q http://localhost/
FROM one
HEALTHCHECK NONE
