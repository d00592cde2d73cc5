// Package cert gets, renews and distributes the certificates of sites. Package site serves the sites.
//
// On the leader, a Leader keeps a state.Certificate for each host name with HTTPS. It has one of three sources:
//
//	a secret        if a site names one; the leader checks it, and follows its rotations
//	the swarm       for names that no public CA signs (authority.go)
//	an ACME server  for all others (order.go, account.go); failure.go handles its refusals
//
// A host that a wildcard's certificate from the ACME server covers has none of its own (cover.go).
//
// A domain for which tasks get a certificate (state.CertificateDriver) has a second one, with its own key. It is
// ordered like the others, and reaches only those tasks, as the content of a secret (tasks.go).
//
// step.go decides what comes next for a host. Each step of an order is stored before the next one, so a new leader
// continues the same order. Nothing is ever ordered in a handshake. An ACME certificate is kept for a month after its
// site is removed, because CAs limit duplicates. The pauses after failures are stored, too, and outlive a leader and a
// site. Each failure of an attempt has a code, so that the next leader need not read its text (outcome.go).
//
// While a host waits after a failed validation, the leader watches what its name resolves to, and ends the pause when
// that changes (watch.go). With the swarm's DNS credential it also answers DNS-01 (record.go). The TXT record is stored
// before it is added, and until it is removed.
//
// On every node, a Keyring answers handshakes and challenges. While the swarm has a site with HTTPS, it keeps one
// request open at the leader (feed.go). The request says what the node has, and the leader answers when that is out of
// date. So the next request confirms a challenge, and the leader tells the CA once all nodes that are up have confirmed
// it. Keys do not travel with the assignments, which all nodes get: only the managers and the nodes with
// state.LabelWebKeys get them. These holders keep them sealed on disk, and need no leader to serve them.
//
// The other nodes cannot terminate TLS. They pass each stream to a holder, through the mesh (pass.go, passed.go).
//
// Users see the state of certificates through agent/manager/control/web_list.go and agent/api/health/certificates.go.
//
// Leader.Run has one goroutine that decides, one that follows the store, and up to maxOrders that talk to the CA; an
// attempt that waits for name servers does not count. Another one watches names, with a goroutine for each lookup. All
// methods of a Keyring are safe for concurrent use.
package cert
