FROM base
RUN --mount=type=secret,id=token cat /run/secrets/token | wc -c > /length
RUN --mount=type=secret,id=token,target=/etc/token,mode=0440,uid=1000,gid=1000 ls -ln /etc/token | awk '{print $1, $3, $4}' > /mode
RUN --mount=type=secret,id=other,required=false test -e /run/secrets/other || echo none > /none
RUN ls /run > /left; ls /etc | grep -c token >> /left; true
