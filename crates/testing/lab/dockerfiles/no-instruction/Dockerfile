FROM base

# here
RUNN ls
