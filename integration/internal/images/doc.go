// Package images builds the container images of the examples and tests, without an image registry.
//
//   - meshswarm-example/nginx:1, redis:1, postgres:1, databases:1, tools:1 and terminal:1 come from Debian packages:
//     "apt-get download" and "dpkg-deb -x" (neither needs root), then only the program, its libraries and its
//     configuration are kept (debian.go, apt.go). So do load:1, which only benchmarks need, prometheus:1,
//     applications:1, daemons:1, servers:1, mail:1, wiki:1, and the base images shell:1, apt:1 and languages:1.
//   - meshswarm-example/postgres-newest:1 has PostgreSQL from conda-forge, and needs micromamba (conda.go).
//   - meshswarm-example/web:1, counter:1, probe:1 and site:1 are static Go programs of this repository, and need only
//     Go. The demo and `make test` use no others.
//
// The images are kept as tar files in a build directory, and loaded into an engine through its API ("docker import").
// An image that the engine already has, built with the same recipe from the same files, is not loaded again.
//
// Tests call Ensure; users and scripts run the command in load, which `make images` does for the engine or node at
// DOCKER_HOST. web:1 listens on port 8080. Debian's images need apt and its package lists (run "apt-get update" once),
// and the package says so if they are missing. Nothing runs concurrently.
package images
