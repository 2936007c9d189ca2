FROM base
ENV NAME=value
RUN <<EOF
echo "$NAME" > /script
echo more >> /script
EOF
RUN <<"QUOTED"
echo "$NAME" > /quoted
QUOTED
RUN <<-TABS
	echo indented > /indented
	TABS
RUN <<EOF cat > /piped
by $NAME
EOF
RUN cat <<'ONE' > /one && cat <<TWO > /two
one $NAME
ONE
two $NAME
TWO
RUN <<EOF
#!/bin/awk -f
BEGIN { print "awk" > "/awk" }
EOF
