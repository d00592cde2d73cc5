// Package clients tests what other programs get from a manager's socket: the docker command, Docker's Python SDK,
// ansible and Prometheus.
//
// It also runs every code block of docs/reference/migration.md, by heading (moving_test.go).
package clients
