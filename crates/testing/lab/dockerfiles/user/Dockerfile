FROM base
RUN echo "app:x:50:60::/home/app:/bin/sh" >> /etc/passwd && echo "app:x:60:" >> /etc/group && echo "extra:x:70:app" >> /etc/group
RUN mkdir -m 1777 /out
USER user
RUN id -u > /out/name; id -g >> /out/name; touch /out/users
USER app
RUN id -u > /out/app; id -g >> /out/app; id -G >> /out/app; echo "$HOME" > /out/home
USER 1234
RUN id -u > /out/number; id -g >> /out/number
USER 1234:5678
RUN id -u > /out/both; id -g >> /out/both
USER app:extra
RUN id -u > /out/group; id -g >> /out/group
USER root
RUN id -u > /out/root
USER app:70
