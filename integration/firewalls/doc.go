// Package firewalls tests nodes behind firewalls, NATs and proxies.
package firewalls
