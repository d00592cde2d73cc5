# The stages of `make check` and `make test`, which need only Go and make.
# shellcheck shell=bash disable=SC2154 # scripts/test/run.sh has the functions and variables

like_a_newcomer
if [ "$plan" = check ]; then stage vet go vet ./...; else stage build build; fi
mapfile -t units < <(unit_packages)
stage unit gotest -short -p 4 -parallel 8 "${units[@]}"
[ "$plan" = check ] || stage swarm gotest ./integration/core
