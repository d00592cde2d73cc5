// Package snapshottest runs a real S3 server on loopback for tests of off-site stores.
package snapshottest
