// Package guards tests what a swarm keeps closed by default: the paths below a guarded site and the port behind it,
// private domains, the ports of a task's machine, and the trust that a server has in its neighbors.
//
// Each machine is a network namespace, and so is the outside, whose clients have public addresses. TestClosedByDefault
// is the short form. The other tests deploy the project in testdata/shop, with real Postfix, PostgreSQL, nginx,
// Node.js, oauth2-proxy and Prometheus: on this program, and on the last release, which they then upgrade.
//
// The tests need root, nft and oauth2-proxy (scripts/tools.sh), the last release (scripts/release/build-last.sh), and
// the files of these images. The nodes use their built-in engines.
//
//	go run ./integration/internal/images/load -make meshswarm-example/{shell,nginx,postgres,prometheus,servers}:1
//	go test ./integration/guards -run . -timeout 0 -v
package guards
