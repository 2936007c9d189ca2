FROM base
RUN echo "${http_proxy:-none} ${NO_PROXY:-none}" > /proxies
