package command

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/api"
)

// expiryWarning tells a user that their access ends soon. It is "" until then. A CI job runs no `status`, so its output
// is where its owners learn of that.
func expiryWarning(who api.Rights, now time.Time) string {
	left := who.Expires.Sub(now)
	if who.Expires.IsZero() || left >= api.ExpiryNotice {
		return ""
	}
	return fmt.Sprintf("warning: the access of %s expires in %s: an admin renews it with `meshswarm access update "+
		"--expiry 2160h %[1]s`", who.Name, strings.ToLower(units.HumanDuration(max(left, 0))))
}

// outdatedConn is a connection with a certificate that has expired. A manager accepts that if the access was renewed.
// Otherwise it sends an alert, which TLS 1.3 delivers with the first read, and which refusal replaces.
type outdatedConn struct {
	*tls.Conn
	refusal error
}

func (c outdatedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return n, c.refusal
	}
	return n, err
}

// explainExpiry wraps a new connection in an outdatedConn if the user's certificate has expired.
func explainExpiry(conn net.Conn, secure *tls.Config) net.Conn {
	secured, ok := conn.(*tls.Conn)
	if !ok || len(secure.Certificates) == 0 {
		return conn
	}
	leaf := secure.Certificates[0].Leaf
	if leaf == nil || time.Now().Before(leaf.NotAfter) {
		return conn
	}
	return outdatedConn{secured, &unreachableError{fmt.Sprintf("the access of %s expired on %s, or has been removed: "+
		"ask an admin for a new file", leaf.Subject.CommonName, leaf.NotAfter.Local().Format(time.DateTime))}}
}
