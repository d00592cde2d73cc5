// Package laptop tests what a user does from a laptop: `node add`, and commands over ssh. The machines have the
// distribution's sshd, and an empty account without privileges (lab.Hosts). It needs root, and `make engine laptop`.
//
// The tests also run the five sh blocks of docs/guides/ci.md.
//
//	make engine laptop && go test ./integration/laptop
package laptop
