package site

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"net/http"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"
)

// loginPatience is how long a request waits for its password to be checked.
const loginPatience = 10 * time.Second

// logins checks passwords. bcrypt is slow on purpose, so it checks one at a time, and remembers the right ones:
// guessing takes at most one core, and does not slow down users who are logged in.
type logins struct {
	turn chan struct{} // capacity 1
	salt string
	// right maps a user's bcrypt hash to the salted SHA-256 of the password that has matched it.
	right sync.Map
}

func newLogins() *logins { return &logins{turn: make(chan struct{}, 1), salt: rand.Text()} }

// check returns the status for a password: OK, Unauthorized or TooManyRequests.
func (l *logins) check(ctx context.Context, hash, password string) int {
	digest := sha256.Sum256([]byte(l.salt + password))
	known := func() bool {
		right, ok := l.right.Load(hash)
		return ok && right.([sha256.Size]byte) == digest
	}
	if known() {
		return http.StatusOK
	}
	ctx, cancel := context.WithTimeout(ctx, loginPatience)
	defer cancel()
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return http.StatusTooManyRequests
	}
	if !known() && bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) != nil {
		return http.StatusUnauthorized
	}
	l.right.Store(hash, digest)
	return http.StatusOK
}

// authorize reports whether the request has the password of one of the site's users. If not, it answers.
func (e *exchange) authorize() bool {
	from := e.site.guards.auth
	users := from.assigned.Users[from.Auth] // none if the secret is missing
	status := http.StatusUnauthorized
	if user, password, ok := e.in.BasicAuth(); ok {
		if hash, exists := users[user]; exists {
			e.user = user
			status = e.server.logins.check(e.in.Context(), hash, password)
		} else {
			for _, other := range users { // an unknown user takes as long as a wrong password
				status = max(status, e.server.logins.check(e.in.Context(), other, rand.Text()))
				break
			}
		}
	}
	if status == http.StatusOK {
		return true
	}
	e.Header().Set("WWW-Authenticate", `Basic realm="`+from.Route()+`", charset="UTF-8"`)
	e.page(status)
	return false
}
