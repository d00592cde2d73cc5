# Runs `make test-all` for nightly.yml and release.yml.
name: test-all

on:
  workflow_call:

permissions:
  contents: read

jobs:
  test-all:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the last release is built from the history
          persist-credentials: false
      - uses: ./.github/actions/newest-go # as for a release
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Allow user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      # Only 14 GB of a runner's disk are promised, which the images and the build cache could fill.
      - name: Free disk space
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      # The tests make their images from Debian 12's packages, and use its Docker, so they run as root in a container.
      # The job's `container` key would hand them the runner's Docker instead. The anonymous volumes are where engines
      # mount overlays, which cannot be stacked on the container's own.
      - name: make test-all
        run: |
          goroot=$(go env GOROOT)
          node=$(dirname "$(dirname "$(command -v node)")")
          sudo chown -R 0:0 . # git refuses another account's repository
          docker run --rm --init --privileged --cgroupns host --shm-size 1g \
            --volume "$PWD:/src" --workdir /src \
            --volume "$goroot:/usr/local/go:ro" --volume "$node:/opt/node:ro" --volume /lib/modules:/lib/modules:ro \
            --volume /var/lib/docker --volume /var/lib/containers --volume /home --volume /tmp --volume /var/tmp \
            --env PATH=/usr/local/go/bin:/opt/node/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
            buildpack-deps:bookworm make test-all
      - name: Take the checkout back
        if: always()
        run: sudo chown -R "$(id -u):$(id -g)" .
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v6
        with:
          name: test-all-logs
          path: bin/test
