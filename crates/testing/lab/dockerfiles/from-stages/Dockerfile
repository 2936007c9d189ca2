FROM base AS first
RUN echo first > /first
ENV FROM_FIRST=yes
WORKDIR /work
from first as second
RUN echo second > second && echo $FROM_FIRST > inherited
FROM scratch
COPY --from=0 /first /zero/
COPY --from=second /work /work
