// Package upgrade tests upgrades from each release to this program, and from this program to the next.
package upgrade
