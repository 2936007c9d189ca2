FROM base
CMD ["first"]
ENTRYPOINT ["/bin/echo"]
