jobs:
  dump:
    image: a
