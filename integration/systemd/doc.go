// Package systemd tests a node on a machine with real systemd, logind, cron and sshd (lab.SystemdHost): how it starts
// at boot, the steps for root, and what a shutdown does to a replicated volume. It needs root, control groups of
// version 2 (their controllers may be in version 1), and a file system for /usr that supports ID-mapped mounts.
//
//	make engine && go test ./integration/systemd -run .
//
// The tests named TestTrixie… boot Debian 13 instead. They run the conformance suite of integration/engines with its
// Docker and Podman, give a task a stand-in GPU, reboot a node on Podman, and run the command for Windows with its
// Wine:
//
//	make engine && scripts/test/trixie.sh && go test ./integration/systemd -run Trixie -timeout 0 -v
//
// With MESHSWARM_TEST_ONCE=1, only the first scenario runs.
package systemd
