FROM base
ADD evil.tar /
