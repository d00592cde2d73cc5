// Package proxy is `meshswarm proxy`: a SOCKS5 and HTTP proxy on this machine's loopback, into one network of a swarm.
//
// For each connection a manager resolves the name to tasks, and the node of one of them connects to it
// (agent/apiserver/network_proxy.go; the names are in agent/node/dataplane/resolve.go). Nothing is cached, so the
// proxy follows updates of services. The proxy itself never dials what a client names: it reaches no other network, no
// node and nothing outside.
//
// A connection's first byte selects the protocol. SOCKS5 (RFC 1928) has only CONNECT, without authentication. HTTP has
// CONNECT and requests with an absolute URL; a web page can send neither to a port of its choice.
//
// Each connection has a goroutine, and one more while it is a tunnel. server.run waits for all of them.
package proxy
