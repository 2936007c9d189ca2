FROM base
CMD ["one"]
CMD echo "two  words" && sleep 1
