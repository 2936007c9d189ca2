FROM base
COPY src /src
COPY ["src/with blank", "/json form/"]
RUN touch "/with blank" "/-dash" "/.hidden" "/quo\"te" "/back\\slash" "/ünï" "/日本" "/$(printf 'new\nline')" || true
