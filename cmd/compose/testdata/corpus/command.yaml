# docker: it ignores an empty entrypoint
# A string is split as a shell does, lists are taken as they are.
services:
  string:
    image: a
    command: sh -c "echo hi && sleep 1" ; echo $$HOME
    entrypoint: /entry.sh --verbose 'two words'
  list:
    image: a
    command: ["sh", "-c", "echo $$HOME; sleep 1"]
    entrypoint: ["/entry.sh"]
  folded:
    image: a
    command: >
      serve
      --port 80
      --name "my app"
  empty:
    image: a
    entrypoint: []
    command: []
