package server

import (
	"crypto/rand"
	"crypto/subtle"
	"slices"
	"sync"
	"time"
)

const (
	tokenLife = 10 * time.Minute
	// maxSessions is how many pages stay valid. The oldest one ends first.
	maxSessions = 16
)

// sessions holds the single-use token of the latest link, and the session keys for which pages exchanged theirs.
type sessions struct {
	now func() time.Time

	mu      sync.Mutex
	token   string // "" once it is spent
	expires time.Time
	keys    []string
}

func (s *sessions) newToken() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.token, s.expires = rand.Text(), s.now().Add(tokenLife)
	return s.token
}

// spend exchanges the token for a key.
func (s *sessions) spend(token string) (key string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.token == "" || !same(s.token, token) || s.now().After(s.expires) {
		return "", false
	}
	s.token, key = "", rand.Text()
	s.keys = append(s.keys[max(0, len(s.keys)+1-maxSessions):], key)
	return key, true
}

func (s *sessions) has(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.keys, func(k string) bool { return same(k, key) })
}

func same(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
