// Package dnszone reads and changes the zones of the swarm's DNS credential (state.LabelDNSProvider).
//
// A Provider has the interfaces of libdns for Cloudflare (cloudflare.go) and for name servers that accept the updates
// of RFC 2136 (rfc2136.go). It reads records by name, because a whole zone would need the right to transfer it. The
// client for Cloudflare is not libdns/cloudflare: that library hides which records are proxied, takes two requests for
// each record that it deletes, and does not report a rate limit as such.
//
// On the leader, a Keeper points the hosts with the option dns at the entry nodes that can serve them. It has one
// goroutine, and asks the provider only when the nodes or the hosts have changed, after a problem, and at checkEvery.
//
// entries.go decides which addresses a host should have, and plan.go the next safe step for its records.
//
// Ownership is in the zone, as TXT records with the swarm's ID, so it outlives a leader and a restore.
//
// A Resolver needs no credential. It looks names up at their authoritative servers, for package cert.
//
// To add a provider, implement backend (provider.go) in a file like cloudflare.go. Its syntax goes into
// state/dns.go, and its help into cmd/internal/swarm/acme.go.
//
// Package agent/site/dnszone/zonetest has a server of each kind for tests.
package dnszone
