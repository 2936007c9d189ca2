FROM base
COPY sparse /sparse
RUN dd if=/dev/zero of=/made bs=1 count=1 seek=104857599 2>/dev/null
