FROM base
RUN mkdir /fast && echo below > /fast/below
RUN --mount=type=tmpfs,target=/fast ls -A /fast > /seen; echo x > /fast/x
RUN --mount=type=tmpfs,target=/new/point,size=1m echo x > /new/point/x
RUN ls -A /fast > /after
