package apiserver

import (
	"crypto/tls"
	"net/http"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/node/listen"
)

type userKey struct{}

// isUser reports whether a request has come to the port for users.
func isUser(r *http.Request) bool { return r.Context().Value(userKey{}) != nil }

// callerOf returns who sent a request: a user (users_server.go), the owner of a client certificate at Config.TCP, or a
// local account at the unix socket. The last two are admins.
func callerOf(r *http.Request) access.Rights {
	if rights, ok := r.Context().Value(userKey{}).(access.Rights); ok {
		return rights
	}
	rights := access.Rights{Role: access.Admin, Logs: true, Exec: true}
	if r.TLS != nil {
		rights.Name = commonName(r.TLS)
	} else if conn := listen.ConnOf(r); conn != nil {
		rights.Name = conn.Account()
	}
	return rights
}

func commonName(cs *tls.ConnectionState) string {
	if len(cs.PeerCertificates) == 0 {
		return ""
	}
	return cs.PeerCertificates[0].Subject.CommonName
}
