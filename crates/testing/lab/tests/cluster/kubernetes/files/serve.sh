#!/bin/sh
# The program of the stand-in images. It serves /www on the ports 80 and 8080, and passes its arguments to httpd.
#
#   /                    the image's name
#   /cgi-bin/add?WORD    appends a line to /data/list
#   /cgi-bin/call?PATH   the answer of http://$UPSTREAM/PATH
set -eu
mkdir -p /www/cgi-bin /www/data
cat >/www/cgi-bin/add <<'CGI'
#!/bin/sh
echo "$QUERY_STRING" >>/www/data/list && printf 'Content-Type: text/plain\r\n\r\nadded\n'
CGI
cat >/www/cgi-bin/call <<'CGI'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
wget -qO- "http://$UPSTREAM/$QUERY_STRING" 2>&1
CGI
chmod +x /www/cgi-bin/*
# The pause lets requests finish.
trap 'sleep 0.2; exit 0' TERM
httpd -f -p 0.0.0.0:80 -h /www "$@" &
httpd -f -p 0.0.0.0:8080 -h /www "$@" &
echo "$(cat /www/index.html) serves on $(hostname)"
wait
