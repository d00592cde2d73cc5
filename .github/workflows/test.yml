# Runs the README's test command, so that forks and pull requests get it too. The project's CI is .ci/run, which
# needs root. nightly.yml runs the rest.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
      # Ubuntu restricts user namespaces. Without them, the tests would cover only the fallback runtime.
      - name: Allow user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: make test
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: test-logs
          path: bin/test
