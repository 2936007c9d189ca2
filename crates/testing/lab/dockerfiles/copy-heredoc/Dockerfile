FROM base
ENV NAME=value
COPY <<EOF /expanded
name is $NAME, \$NAME stays
EOF
COPY <<"EOF" /quoted
name is $NAME
EOF
COPY --chmod=755 --chown=1:2 <<one <<-two /several/
1
one
	2
	two
ADD <<EOF /added
by ADD
EOF
