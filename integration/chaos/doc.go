// Package chaos tests that a stack under load rides out the faults of cheap machines, on swarms with one manager and
// with three. It freezes, disconnects, starves and kills one machine at a time, or fills its disk. After each fault it
// checks that no task was restarted needlessly, that no write was lost, that `status` reported the fault, and that
// nothing leaked.
//
// `make test-all` causes eight chosen faults. `make chaos` causes 200 random ones, or FAULTS for each of the two
// swarms:
//
//	make chaos FAULTS=20 SEED=3
//
// TestDeployModel lets deploys overlap. TestDeployOracle changes a project in a git repository, deploys it as from a
// laptop, and compares what the tasks see with its own record. To add a kind of change, add an entry to
// projectOperations. What it has to result in goes into recordDeploy, or into obstacles if it has to be refused. The
// test needs root, git and an image:
//
//	go run ./integration/internal/images/load -make meshswarm-example/shell:1
//
// TestBrokenVersions breaks a Django project in the ways that real ones break, and logs how long its site is down.
package chaos
