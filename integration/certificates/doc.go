// Package certificates tests that sites get, renew and keep their certificates, with an ACME server on loopback.
package certificates
