FROM base
USER user
WORKDIR /made/by/user
USER 1000:1000
WORKDIR deeper
