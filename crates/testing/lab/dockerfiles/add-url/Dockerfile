FROM base
ARG WEB
ADD http://$WEB/page.txt /renamed
ADD http://$WEB/page.txt /folder/
