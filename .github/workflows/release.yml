# Publishes `make dist` for a tag such as v1.2.3, after all tests have passed on its commit. The repository secret
# RELEASE_SIGNING_KEY is a private SSH key without a passphrase. Only the last job gets the key and the right to
# publish, and it runs no code of the repository or its dependencies.
name: release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

defaults:
  run:
    shell: bash # with pipefail

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check the tag and the key
        env:
          HAS_KEY: ${{ secrets.RELEASE_SIGNING_KEY != '' }}
        run: |
          fail() { echo "::error::$*"; exit 1; }
          version=$(cat cmd/meshswarm/VERSION)
          [ "$GITHUB_REF_NAME" = "v$version" ] ||
            fail "the tag is $GITHUB_REF_NAME, but cmd/meshswarm/VERSION has $version"
          [[ $version =~ ^[0-9]+\.[0-9]+\.[0-9]+$ ]] || fail "$version is no release: remove its suffix"
          grep -qxF "## $version" CHANGELOG.md || fail "CHANGELOG.md has no heading for $version"
          [ "$HAS_KEY" = true ] || fail "the repository has no secret RELEASE_SIGNING_KEY"

  test:
    needs: check
    uses: ./.github/workflows/test.yml

  test-all:
    needs: check
    uses: ./.github/workflows/test-all.yml

  build:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/newest-go
      - run: make dist
      - name: Install the release
        run: |
          sh bin/dist/install.sh --prefix "$RUNNER_TEMP/prefix"
          version=$("$RUNNER_TEMP/prefix/bin/meshswarm" --host /no-node version --format '{{.Version}}')
          [ "v$version" = "$GITHUB_REF_NAME" ] || { echo "::error::the binary calls itself $version"; exit 1; }
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: bin/dist
          if-no-files-found: error

  publish:
    needs: [test, test-all, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: dist
      # This signs as `make dist KEY=FILE` does, and verifies as docs/reference/install.md says.
      - name: Sign the checksums
        working-directory: dist
        env:
          SIGNING_KEY: ${{ secrets.RELEASE_SIGNING_KEY }}
        run: |
          key=$RUNNER_TEMP/key
          trap 'rm -f "$key"' EXIT
          (umask 077 && printf '%s\n' "$SIGNING_KEY" >"$key") # printf is built in, so no process has it as an argument
          unset SIGNING_KEY
          sha256sum --check --strict SHA256SUMS
          public=$(ssh-keygen -y -P '' -f "$key")
          ssh-keygen -q -Y sign -n meshswarm -f "$key" SHA256SUMS
          echo "meshswarm $public" >"$RUNNER_TEMP/signers"
          ssh-keygen -Y verify -f "$RUNNER_TEMP/signers" -I meshswarm -n meshswarm -s SHA256SUMS.sig <SHA256SUMS
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          files=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME
          notes="Read [what has changed]($files/CHANGELOG.md) and [how to install it]($files/docs/reference/install.md)."
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag \
            --title "meshswarm ${GITHUB_REF_NAME#v}" --notes "$notes"
