FROM base
ENV A=1 B="two words" C=three\ words D='single $A' E="double $A"
ENV F="a \"quoted\" word" G=a\$A H='it''s' I="a"'b'c
ENV EMPTY= \
    LAST="over \
lines"
ENV URL=http://x/?a=b&c=d PATHS=/a:/b:$PATH
RUN env | grep -E '^(A|B|C|D|E|F|G|H|I|EMPTY|LAST|URL|PATHS)=' > /env; sort=1; true
