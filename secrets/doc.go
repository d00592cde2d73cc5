// Package secrets establishes trust between nodes, and keeps data confidential: the swarm's certificate authority, node
// certificates, join tokens, TLS configurations, and encryption of data at rest.
//
//	Authority   the swarm's CA; signs node certificates. Only managers have its key, or an external CA
//	Token       SWMTKN-1-<digest of the root certificate>-<secret>: identifies the CA before anything is sent to it
//	Identity    a node's certificate, its key, and the CAs that it trusts; on disk, and as TLS configurations
//	Peer        the other side of a connection, from its verified certificate
//	Proof       a signature that replaces a certificate which has expired
//	Lock        SWMKEY-1-<key>: seals the managers' keys on their disks (autolock)
//	Sealer      XChaCha20-Poly1305 for everything that a node seals on disk
//	Archive     a file for users to keep, sealed with a passphrase: backups
//
// The rules are those of Docker Swarm (swarmkit's ca package): ECDSA P-256, a CA named "swarm-ca" that is valid for 20
// years, node certificates with the node ID as common name, the role as organizational unit, and the swarm ID as
// organization. Host names authorize nothing: no certificate has any, and no check uses one. TLS is 1.3 only, without
// resumption.
//
// Two rules are stricter than in Swarm: a worker's certificate is valid for clients only, so that a worker can never
// pose as a manager; and the names in a certificate request are ignored.
//
// On disk (a directory with mode 0700, files with 0600):
//
//	swarm-root-ca.crt   the CA's certificate; two during a CA rotation
//	swarm-node.crt      the node's certificate; during a CA rotation followed by the cross-signed one of the new CA
//	swarm-node.key      its key, PKCS#8. A PEM header has the storage keys, which seal the node's data. On locked
//	                    managers, the whole file is sealed with the swarm's unlock key
//	swarm-node.key.next only while an identity is replaced: see Identity.Save
//
// A joining node checks the CA's certificate against the digest in its token, and only then sends the token to get its
// own certificate (agent/rpc/join.go, agent/manager/dispatch/joiner.go). It opens a session with the leader, and learns
// its mesh peers from its assignments. After a restart it needs only its disk.
//
// Everything is safe for concurrent use. Nothing here runs, listens or dials, and the package does not know the store:
// whether a node is still a member is checked by whoever accepts its connection. DESIGN.md describes joins, renewals,
// CA rotations and removals, and why they are as they are.
package secrets
