FROM base AS exec
ENTRYPOINT ["/bin/echo", "$BASE"]
FROM exec AS both
CMD ["word", "with \"quotes\""]
FROM both
ENTRYPOINT exec top -b
