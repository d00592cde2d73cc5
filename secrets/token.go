package secrets

import (
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"math/big"
	"strings"
	"time"
)

const (
	tokenPrefix = "SWMTKN-1-"
	digestLen   = 50 // base36 characters of 256 bits
	secretLen   = 25 // base36 characters of 128 bits
)

// Token is a join token. Neither part must appear in a log.
type Token struct {
	Digest string
	Secret string
}

// String hides the token from logs and errors. Text returns it.
func (Token) String() string { return tokenPrefix + "…" }

// GoString returns String, to hide the token from %#v.
func (t Token) GoString() string { return t.String() }

// Text returns the token as a user types it.
func (t Token) Text() string { return tokenPrefix + t.Digest + "-" + t.Secret }

// NewToken returns a join token with a new secret, for the CA with this digest.
func NewToken(digest string) (string, error) {
	if !isBase36(digest, digestLen) {
		return "", fmt.Errorf("make join token: digest must be %d characters of base36", digestLen)
	}
	secret := make([]byte, 16)
	if _, err := rand.Read(secret); err != nil {
		return "", fmt.Errorf("make join token: %w", err)
	}
	return Token{Digest: digest, Secret: base36(secret, secretLen)}.Text(), nil
}

// ParseToken parses a join token, and ignores white space around it. Its error is ErrToken, which does not repeat the
// text.
func ParseToken(s string) (Token, error) {
	s = strings.TrimSpace(s)
	rest, ok := strings.CutPrefix(s, tokenPrefix)
	if !ok || len(rest) != digestLen+1+secretLen || rest[digestLen] != '-' {
		return Token{}, ErrToken
	}
	t := Token{Digest: rest[:digestLen], Secret: rest[digestLen+1:]}
	if !isBase36(t.Digest, digestLen) || !isBase36(t.Secret, secretLen) {
		return Token{}, ErrToken
	}
	return t, nil
}

// TokensEqual compares two tokens in a time that depends only on their lengths. Two empty texts are not equal, so that
// a missing token never matches.
func TokensEqual(a, b string) bool {
	return a != "" && subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1
}

// PinnedRoot returns the CA certificate in bundlePEM whose digest is in the token. The error is ErrPin if there is
// none, and a *ClockError if the certificate is not valid at this machine's time.
func PinnedRoot(bundlePEM []byte, t Token) ([]byte, error) {
	return pinnedRoot(bundlePEM, t, time.Now())
}

func pinnedRoot(bundlePEM []byte, t Token, now time.Time) ([]byte, error) {
	roots, err := parseRoots(bundlePEM)
	if err != nil {
		return nil, err
	}
	for _, cert := range roots {
		if subtle.ConstantTimeCompare([]byte(digestOf(cert)), []byte(t.Digest)) == 1 {
			return encodeCert(cert), checkTime("the swarm's authority certificate", cert, now)
		}
	}
	return nil, ErrPin
}

// RootDigest returns the digest of a CA certificate (PEM), as in a join token.
func RootDigest(certPEM []byte) (string, error) {
	cert, err := parseRoot(certPEM)
	if err != nil {
		return "", err
	}
	return digestOf(cert), nil
}

// base36 returns data as a number in base 36, padded to n characters.
func base36(data []byte, n int) string {
	s := new(big.Int).SetBytes(data).Text(36)
	return strings.Repeat("0", n-len(s)) + s
}

func isBase36(s string, n int) bool {
	if len(s) != n {
		return false
	}
	for i := range len(s) {
		isDigit := '0' <= s[i] && s[i] <= '9'
		isLetter := 'a' <= s[i] && s[i] <= 'z'
		if !isDigit && !isLetter {
			return false
		}
	}
	return true
}
