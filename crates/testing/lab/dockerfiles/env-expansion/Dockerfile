FROM base
ENV set=value empty=
ENV A=$set B=${set} C=${set}s D=${unset:-default} E=${set:-default} F=${empty:-default}
ENV G=${set:+alternate} H=${unset:+alternate} I=${empty:+alternate} J=${unset:-${set}} K="${unset:-a $set b}"
ENV L=\$set M='$set' N="\${set}" O=$unset P=x${unset}y
ENV same=first
ENV same=second copy=$same
ENV copy2=$same
LABEL label=${set}-${unset:-none}
WORKDIR /${set}/${unset:-dir}
COPY Docker${unset:-file} ${set}.txt
EXPOSE ${unset:-8080}
USER ${unset:-1000}
VOLUME /vol/${set}
STOPSIGNAL ${unset:-SIGUSR1}
CMD echo $set
