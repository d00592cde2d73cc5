// Package laptop tests what a user does from a laptop: `node add`, and commands over ssh. The machines have the
// distribution's sshd, and an empty account without privileges (lab.Hosts). It needs root, and `make engine`.
//
// The tests also run the blocks of docs/reference/ci.md, and those on CI in docs/guides/deploys.md, by heading.
//
//	make engine && go test ./integration/laptop -run . -timeout 0
package laptop
