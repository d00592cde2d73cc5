# Runs what is too slow for each commit, or depends on the day: all tests, the hunt for flaky ones, and the check for
# known vulnerabilities.
name: nightly

on:
  schedule:
    - cron: '17 2 * * *' # GitHub delays runs that are due on the hour
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-all:
    uses: ./.github/workflows/test-all.yml

  stress:
    runs-on: ubuntu-24.04
    timeout-minutes: 120 # it takes about 45
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
      - name: Allow user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: make stress
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: stress-logs
          path: bin/test

  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/newest-go # as for a release
      - run: make audit
