FROM base
COPY top /top
COPY src/to-file /folder/
COPY top-folder /from-folder
COPY src/to-folder/inner /inner
ADD top /added
