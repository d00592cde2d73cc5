// Package snapshottest has S3 servers on loopback for tests of off-site stores: a real one, and one in memory that
// counts and delays its requests. It also causes outages of a store in a directory.
package snapshottest
