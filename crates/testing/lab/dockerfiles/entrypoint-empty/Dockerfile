FROM base AS one
ENTRYPOINT ["/bin/echo"]
CMD ["word"]
FROM one
ENTRYPOINT []
CMD []
