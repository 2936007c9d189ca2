# Adds the files that the scripts of argo-cd, ingress-nginx and jenkins expect. The cp of busybox lacks --update=none.
FROM stand-in-files
RUN mkdir -p /usr/local/bin && echo '#!/bin/sh' >/wait-shutdown && \
    printf '#!/bin/sh\ntouch /usr/share/jenkins/ref/plugins/none.jpi\n' >/usr/local/bin/install-plugins.sh && \
    rm /bin/cp && printf '#!/bin/sh\n[ "$1" != --update=none ] || shift\nexec busybox cp "$@"\n' >/bin/cp && \
    chmod +x /wait-shutdown /usr/local/bin/install-plugins.sh /bin/cp
ENV PYTHONPATH=/app STAND_IN_PORTS=8080
ENTRYPOINT ["/app/stand_in.py"]
