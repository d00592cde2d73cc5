// Package builds tests that the built-in engine builds images as Docker does, and that a build cannot harm the node.
//
// TestDockerfiles builds each case in testdata with Docker's BuildKit, with the native runtime and real users, and as
// an account with a single ID, where RUN is in gVisor. It reads the layers of each image itself, and lists how the
// image differs from its base: configuration, files, contents, owners, modes, links, extended attributes, and the times
// that come from the context. Without root it builds only the cases with a listing, as the account that it has.
//
// A case is a txtar archive of its context. Its comment may have these lines:
//
//	flags: --target test    more flags for the build, which runs in the context; $SERVER is the test's HTTP server
//	newer: heredocs         why Docker before 23 does not get the case
//
// Two of its files are not in the context. setup.sh runs there first, and makes what an archive cannot hold. listing is
// the result; a case has none if that depends on Debian's binaries, and then Docker's result is the reference.
//
//	make build && go run ./integration/internal/images/load -make meshswarm-example/{shell,apt,languages}:1
//	go test ./integration/builds -run Dockerfiles/heredoc -args -builders native
//	UPDATE=1 go test ./integration/builds -run Dockerfiles -args -builders docker   # write the listings
//
// The listings agree with BuildKit 0.25.2, and those without `newer` also with Docker 20.10. They are Docker's recorded
// answers, so only `make test-long` has Docker build those cases again.
//
// The base images are those of integration/internal/images. Python, PHP, make, apt, dpkg and useradd are Debian's. The
// C compiler tcc stands in for Go's, shell scripts for npm and Composer, and busybox for the usual commands. The
// packages that apt installs are made by testdata/server.sh. Docker keeps its build cache, as after any build.
//
// TestSoak deploys with builds on three managers with small disks. Its long form writes more than a disk holds:
//
//	go test ./integration/builds -run Soak -timeout 0 -v -args -deploys 60
//
// TestNode has the scenarios: the cache, refusals, failures, secrets, limits and isolation. `make bench-builds` runs
// BenchmarkBuilds, which compares with `docker build`, on a real Debian with real packages. It also runs
// BenchmarkEdit, which compares the time from an edit to the new page with Compose; its flag -trace keeps the logs.
package builds
