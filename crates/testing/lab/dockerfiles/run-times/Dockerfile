FROM base
RUN touch -d "2000-01-02 03:04:05" /old && mkdir /folder && touch /folder/new && touch -d "1999-12-31 00:00:00" /folder
RUN touch -d "1970-01-01 00:00:01" /first && touch -d "2200-01-01 00:00:00" /far
RUN chmod 600 /old
