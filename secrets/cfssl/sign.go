package cfssl

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	// Timeout bounds one call, as in Swarm.
	Timeout = 5 * time.Second
	// maxAnswer bounds a server's answer in bytes: a certificate, or an error.
	maxAnswer = 256 << 10
	// maxExcerpt is how many bytes of an unexpected answer are part of the error.
	maxExcerpt = 200
)

// Request is a request for a signature. The server's profile decides about empty fields.
type Request struct {
	// CSR is the certificate request, PEM.
	CSR string `json:"certificate_request"`
	// Subject replaces the names in CSR.
	Subject *Subject `json:"subject,omitempty"`
	// Hosts are the certificate's alternative names.
	Hosts []string `json:"hosts,omitempty"`
	// Profile names one of the server's profiles, Label one of its authorities.
	Profile string `json:"profile,omitempty"`
	Label   string `json:"label,omitempty"`
	// Extensions are for servers that were made for Docker's managers. CFSSL's own server uses the profile.
	Extensions []Extension `json:"extensions,omitempty"`
}

// ProfileCA is the name of the profile for the certificates of CAs, as in Docker Swarm.
const ProfileCA = "CA"

// Subject is the subject of a certificate.
type Subject struct {
	CN    string `json:"CN"`
	Names []Name `json:"names"`
}

// Name is a part of a Subject.
type Name struct {
	O  string `json:"O,omitempty"`
	OU string `json:"OU,omitempty"`
}

// Extension is an extension of a certificate. ID is its dotted OID, Value its DER form in hexadecimal digits.
type Extension struct {
	ID       string `json:"id"`
	Critical bool   `json:"critical"`
	Value    string `json:"value"`
}

// ErrRefused: the server answered, and did not sign.
var ErrRefused = errors.New("the server refuses to sign")

// checkURL returns an error if a server's URL is invalid.
func checkURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return fmt.Errorf("url: %w", err)
	case u.Scheme != "https" || u.Host == "":
		return fmt.Errorf("url %q: it must begin with https://HOST", text)
	}
	return nil
}

// Reach connects to a server and checks its certificate.
func Reach(ctx context.Context, cfg *tls.Config, text string) error {
	if err := checkURL(text); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	u, _ := url.Parse(text)
	addr := u.Host
	if u.Port() == "" {
		addr = net.JoinHostPort(u.Hostname(), "443")
	}
	conn, err := (&tls.Dialer{Config: cfg}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// Sign sends a request to the server at the URL, and returns the certificate, PEM, without checking it. If the server
// answered with anything else, the error is ErrRefused.
func Sign(ctx context.Context, cfg *tls.Config, text string, r Request) ([]byte, error) {
	if err := checkURL(text); err != nil {
		return nil, err
	}
	body, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, text, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	// One connection per call: calls are rare, and the next one may use another certificate.
	transport := &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return nil, fmt.Errorf("read the server's answer: %w", err)
	}
	return parseAnswer(resp.StatusCode, answer)
}

// parseAnswer returns the certificate in an answer.
func parseAnswer(status int, body []byte) ([]byte, error) {
	var answer struct {
		Success bool `json:"success"`
		Result  struct {
			Certificate string `json:"certificate"`
		} `json:"result"`
		Errors []struct {
			Code    int    `json:"code"`
			Message string `json:"message"`
		} `json:"errors"`
	}
	err := json.Unmarshal(body, &answer)
	hasCertificate := err == nil && answer.Success && answer.Result.Certificate != ""
	switch {
	case err == nil && len(answer.Errors) > 0:
		return nil, fmt.Errorf("%w: %s", ErrRefused, answer.Errors[0].Message)
	case status == http.StatusNotFound:
		return nil, fmt.Errorf("%w: nothing is at this path: CFSSL signs at /api/v1/cfssl/sign", ErrRefused)
	case status != http.StatusOK || !hasCertificate:
		excerpt := strings.Join(strings.Fields(strings.ToValidUTF8(string(body[:min(len(body), maxExcerpt)]), "")), " ")
		return nil, fmt.Errorf("%w: HTTP %d without a certificate: %s", ErrRefused, status, excerpt)
	}
	return []byte(answer.Result.Certificate), nil
}
