services:
  # An override file that changes an included service.
  shared: {image: overridden}
