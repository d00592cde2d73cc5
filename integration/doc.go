// Package integration has no code. Most of its directories test one area each, with whole swarms on a real container
// engine, using package internal/lab. The doc.go of an area says what it needs, and how to run more of its faults.
// These tests run only if -run or -bench selects them:
//
//	make engine && go test ./integration/network -run . -timeout 0 -v
//
// The other directories have what tests and examples share:
//
//	images                      builds container images without a registry
//	acmetest, dnstest           an ACME server and name servers on loopback
//	evil                        a compromised node
//	goldentest, releasedtest    compare encodings, commands and routes with those of earlier releases, which are in
//	                            testdata/golden and testdata/released beside the code
//	releaseddatatest, released  open the data directories of earlier releases
//
// scripts/test/plans has the stages of `make test` and of CI.
package integration
