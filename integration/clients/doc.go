// Package clients tests what other programs get from a manager's socket: the docker command, Docker's Python SDK,
// ansible and Prometheus.
package clients
