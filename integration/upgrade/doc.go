// Package upgrade tests upgrades from each release to this program, and from this program to the next.
// scripts/released.sh builds the releases. With MESHSWARM_TEST_ONCE=1, the script and the tests use only the last one.
package upgrade
