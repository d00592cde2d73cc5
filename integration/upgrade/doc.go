// Package upgrade tests upgrades from the last release to this program, and from this program to the next.
// scripts/release/build-last.sh builds that release. Package released tests the stored data of all earlier ones.
package upgrade
