#Dockerfile to create local dev environment
#Specifies the image the container is based off of
FROM base
MAINTAINER Somebody <somebody@example.com>
#Creates Docroot and local settings
RUN mkdir -p /root /var/www/sites/virtual/site && echo '<?php' > /root/local_settings.php && mkdir -p /var/www/sites/virtual/site/conf && busybox cp /root/local_settings.php var/www/sites/virtual/site && chmod 666 /var/www/sites/virtual/site/local_settings.php && busybox chown -R user:user /var/www/sites/virtual/site
#Setup Services to start cleanly
RUN echo "/sbin/service httpd start" >> /root/.bashrc
RUN echo "/sbin/service mysqld start" >> /root/.bashrc
RUN echo "/sbin/service memcached start" >> /root/.bashrc
#Add Slug and unpack tarball
ADD ./tmp/docker_slug.tar.gz /var/www/sites/virtual/site
#Create Database
ADD ./scripts/ /root/
RUN echo "bash /root/create.sh" >> /root/.bashrc
#Expose Ports for HTTP, HTTPS, MySQL, and SSH
EXPOSE 80 443 3306 22
