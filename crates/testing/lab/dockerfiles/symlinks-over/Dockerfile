FROM base
RUN ln -s /www /link && mkdir /folder && echo x > /folder/x && echo file > /file && ln -s nowhere /dangling
RUN rm /link && mkdir /link && rm -r /folder && ln -s /www /folder && rm /file && mkdir /file && echo y > /file/y
COPY src/a.txt /dangling
