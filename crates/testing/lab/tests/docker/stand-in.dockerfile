FROM tiny
COPY --chmod=755 stand-in /stand-in
COPY stand-in /usr/local/apache2/conf/httpd.conf
RUN echo "gradle:x:1001:1001::/home/gradle:/bin/sh" >> /etc/passwd
ENTRYPOINT ["/stand-in"]
CMD ["serve"]
EXPOSE 80
