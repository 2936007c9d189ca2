FROM base
RUN echo "${LATE:-unset}" > /before
ARG LATE=late
RUN echo "${LATE:-unset}" > /after
ENV KEPT=$LATE
ARG LATE=later
RUN echo "$LATE $KEPT" > /again
ARG one=1 two=2
RUN echo "$one$two" > /several
