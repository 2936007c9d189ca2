FROM base
MAINTAINER Jane Doe <jane@example.com>
