// Package managers tests swarms with several managers: elections, promotions and demotions.
//
// Three benchmarks measure recovery with default timeouts, on nodes that control groups of version 1 slow down. They
// need root, but no shared engine. MESHSWARM_TEST_BINARY selects a release to compare with:
//
//	go test ./integration/managers -run - -bench 'Slow|Stalled|Killed' -benchtime 1x -count 3 -timeout 0
package managers
