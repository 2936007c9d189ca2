FROM base AS tools
RUN echo tool > /tool
FROM base
RUN --mount=type=bind,target=/context cat /context/data/one > /one
RUN --mount=type=bind,source=data,target=/data ls /data > /listed
RUN --mount=type=bind,from=tools,source=/tool,target=/mnt/tool cat /mnt/tool > /from-stage
RUN --mount=type=bind,from=base,target=/mnt/base ls /mnt/base/www > /from-image
RUN --mount=type=bind,source=data,target=/data,rw echo new > /data/new && ls /data > /written
RUN --mount=source=data/one,target=/file cat /file > /plain
RUN ls -A /mnt /data /context > /left 2>&1; true
