// Package snapshottest runs a real S3 server on loopback for tests of outside stores.
package snapshottest
