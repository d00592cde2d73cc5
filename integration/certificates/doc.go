// Package certificates tests that sites get, renew and keep their certificates. The CA is Pebble, which
// agent/site/acmetest runs in the test's process; no test contacts a public CA.
//
// By default one leader is killed in the middle of an order. To kill more:
//
//	make engine && go test ./integration/certificates -run Certificates -timeout 0 -v -args -kills 10
package certificates
