FROM base AS build
