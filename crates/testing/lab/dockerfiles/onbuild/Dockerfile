FROM onbuild-base
RUN cat /order > /seen
ONBUILD RUN echo "next generation"
