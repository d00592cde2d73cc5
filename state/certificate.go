package state

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/mail"
	"net/url"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/reason"
)

// KindCertificate is the kind of Certificate.
const KindCertificate Kind = "certificate"

// Certificate holds the HTTPS certificate of one host name, and the progress of ordering the next. Only the leader
// writes it.
type Certificate struct {
	Host string `json:"Host"`
	Header
	// ForTasks is set if tasks get it as a secret. The sites of the host have another one, with another key.
	ForTasks bool `json:"ForTasks,omitempty"`
	// Renewed is when Chain has replaced one that tasks may still have.
	Renewed time.Time `json:"Renewed,omitzero"`
	// Chain and PrivateKey are PEM; both are empty before the first certificate. The key is in no answer of the API.
	Chain      []byte `json:"Chain,omitempty"`
	PrivateKey []byte `json:"PrivateKey,omitempty"`
	// Source is where Chain is from: SourceSwarm, SourceSecret, or the URL of an ACME directory.
	Source   string    `json:"Source,omitempty"`
	Issuer   string    `json:"Issuer,omitempty"`
	NotAfter time.Time `json:"NotAfter,omitzero"`
	// Secrets has the IDs of the secrets that the leader has read last for the host; "" unless a site names any.
	Secrets string `json:"Secrets,omitempty"`
	// RenewAt is when the next certificate is due. CheckAt is when the CA is asked again for its renewal window.
	RenewAt time.Time `json:"RenewAt,omitzero"`
	CheckAt time.Time `json:"CheckAt,omitzero"`
	// Challenge is the type of ACME challenge to use first: the last one that has worked, or the next one to try.
	Challenge string `json:"Challenge,omitempty"`
	// Order is set while an order is open at the CA.
	Order *Order `json:"Order,omitempty"`
	// Record is the TXT record for DNS-01. It is set before the leader adds the record, and until it has removed it.
	Record *ChallengeRecord `json:"Record,omitempty"`
	// Failure is set if the last attempt has failed.
	Failure *Failure `json:"Failure,omitempty"`
	// Unused is when the host's last site was removed; zero while it has one.
	Unused time.Time `json:"Unused,omitzero"`
}

// Sources of certificates besides ACME.
const (
	SourceSwarm  = "swarm"
	SourceSecret = "secret"
)

// Order is an ACME order. The next leader continues it.
type Order struct {
	Account string `json:"Account"` // URL
	URL     string `json:"URL"`
	// Key is the key of the certificate to come, PEM.
	Key []byte `json:"Key"`
	// KeyAuthorization is the answer to the order's challenge, which all nodes give. It is public.
	KeyAuthorization string `json:"KeyAuthorization,omitempty"`
}

// ChallengeRecord is the TXT record of a DNS-01 challenge.
type ChallengeRecord struct {
	// Name is relative to Zone.
	Zone  string `json:"Zone"`
	Name  string `json:"Name"`
	Value string `json:"Value"`
	// Failures counts the attempts to remove it, and RetryAt is the time of the next one.
	Failures int       `json:"Failures,omitempty"`
	RetryAt  time.Time `json:"RetryAt,omitzero"`
}

// Failure is why a host has not got its certificate.
type Failure struct {
	// Text is for users, and ends with the CA's own words.
	Text string `json:"Text"`
	// Reasons has the private parts of Text.
	Reasons reason.Table `json:"Reasons,omitempty"`
	// Code says how an attempt at the CA has failed; agent/site/cert has the values. Validation has the parts
	// of Text if the CA's validation has failed.
	Code       reason.Code      `json:"Code,omitempty"`
	Validation FailedValidation `json:"Validation,omitzero"`
	// Refusals and Outages count the attempts in a row that the CA has refused, or not answered.
	Refusals int `json:"Refusals,omitempty"`
	Outages  int `json:"Outages,omitempty"`
	// RetryAt is the time of the next attempt, zero for none. Settings is a digest of the settings at the time of the
	// failure. If they change, the next attempt is made at once.
	RetryAt  time.Time `json:"RetryAt,omitzero"`
	Settings string    `json:"Settings,omitempty"`
	// NotBefore is the CA's Retry-After: not even a user's request leads to an attempt before it.
	NotBefore time.Time `json:"NotBefore,omitzero"`
	// Watch is set once a validation has failed.
	Watch NameWatch `json:"Watch,omitzero"`
}

// SetText sets the failure's text.
func (f *Failure) SetText(text reason.Message) {
	f.Text = text.String()
	f.Reasons = reason.TableOf(text)
}

// FailedValidation describes a challenge that the CA could not validate.
type FailedValidation struct {
	// Advice says what the failure means for the user. Answer has the CA's words, and why DNS-01 has failed, if it has.
	Advice string `json:"Advice,omitempty"`
	Answer string `json:"Answer,omitempty"`
	// Earlier has the advice and the answer of the previous attempt, if that attempt failed its validation, too.
	Earlier string `json:"Earlier,omitempty"`
}

// NameWatch has what the leader needs to retry before Failure.RetryAt, when a name begins to lead to the swarm.
type NameWatch struct {
	// Addrs is a digest of the name's addresses, and Signs counts the signs that they lead to the swarm.
	Addrs string `json:"Addrs,omitempty"`
	Signs int    `json:"Signs,omitempty"`
	// Down is an address in the CA's answer that belongs to a node which is down.
	Down string `json:"Down,omitempty"`
	// Early counts the pauses that were ended early.
	Early int `json:"Early,omitempty"`
	// Forgiven is when the failed validations so far no longer count against the CA's hourly limit.
	Forgiven time.Time `json:"Forgiven,omitzero"`
}

// Ordered reports whether Chain is from an ACME server.
func (c *Certificate) Ordered() bool {
	return c.Source != "" && c.Source != SourceSwarm && c.Source != SourceSecret
}

// Kind implements Object.
func (c *Certificate) Kind() Kind { return KindCertificate }

// Key implements Object.
func (c *Certificate) Key() string { return CertificateKey(c.Host, c.ForTasks) }

// CloneObject implements Object.
func (c *Certificate) CloneObject() Object { return c.Clone() }

// Clone returns a copy that shares nothing with c.
func (c *Certificate) Clone() *Certificate { return deepClone(c) }

// Certificate finds a certificate by its key, which for sites is their host.
func (v View) Certificate(key string) *Certificate {
	return get[*Certificate](v, KindCertificate, key)
}

// Certificates lists all certificates, also those of hosts without a site.
func (v View) Certificates() []*Certificate { return list[*Certificate](v, KindCertificate, "") }

// SiteAuthority signs the certificates of names that no public CA signs. It has nothing in common with the CAs of
// nodes and users. Both fields are PEM; Key never leaves the managers' encrypted storage.
type SiteAuthority struct {
	Cert []byte `json:"Cert"`
	Key  []byte `json:"Key"`
}

// ACMEAccount is the swarm's account with a CA. Key is PEM, and never leaves the managers' encrypted storage.
type ACMEAccount struct {
	Directory string `json:"Directory"`
	Key       []byte `json:"Key"`
	// URL is empty until the CA has registered the key. Email is the contact that the CA has.
	URL   string `json:"URL,omitempty"`
	Email string `json:"Email,omitempty"`
}

// LabelWebKeys is a label of nodes. With the value "true", a worker gets the keys of all sites.
const LabelWebKeys = "meshswarm.web.keys"

// HoldsKeys reports whether the node gets the keys of sites. A node cannot set its own labels.
func (n *Node) HoldsKeys() bool {
	return n != nil && (n.Spec.Role == swarm.NodeRoleManager || n.Spec.Labels[LabelWebKeys] == "true")
}

// Labels of the swarm with its ACMESettings.
const (
	LabelACMEDirectory = "meshswarm.acme.directory"
	LabelACMEEmail     = "meshswarm.acme.email"
	LabelACMERoots     = "meshswarm.acme.ca"
	LabelACMEBinding   = "meshswarm.acme.eab"
)

// LetsEncrypt is the directory of a swarm that names none.
const LetsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"

// ACMESettings say where the certificates of public names come from.
type ACMESettings struct {
	Directory, Email string
	// Roots are the CAs, in PEM, that may sign the directory's own certificate besides those of the system.
	Roots string
	// BindingID and BindingSecret are an external account binding: its key ID, and the name of the secret with its key.
	BindingID, BindingSecret string
}

// ParseACMESettings reads the labels of the swarm.
func ParseACMESettings(labels map[string]string) (ACMESettings, error) {
	s := ACMESettings{
		Directory: cmp.Or(labels[LabelACMEDirectory], LetsEncrypt),
		Email:     labels[LabelACMEEmail],
		Roots:     labels[LabelACMERoots],
	}
	if !isDirectoryURL(s.Directory) {
		return s, errors.New("the ACME directory is a URL with https:// and without a password, such as " + LetsEncrypt)
	}
	if s.Email != "" && !isEmailAddress(s.Email) {
		return s, fmt.Errorf("%q is no email address", reason.Clip(s.Email, 100))
	}
	if binding := labels[LabelACMEBinding]; binding != "" {
		i := strings.LastIndexByte(binding, ':')
		if i < 1 || i == len(binding)-1 {
			return s, errors.New("write the account binding as KEY-ID:SECRET, and put its key into that secret")
		}
		s.BindingID, s.BindingSecret = binding[:i], binding[i+1:]
	}
	if s.Roots != "" && !onlyCertificates([]byte(s.Roots)) {
		return s, errors.New("the CA of the ACME directory must be certificates in PEM, and no key")
	}
	return s, nil
}

func isDirectoryURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	return u.Scheme == "https" && u.Host != "" && u.User == nil
}

// isEmailAddress reports whether a text is a bare address, without a display name.
func isEmailAddress(text string) bool {
	a, err := mail.ParseAddress(text)
	return err == nil && a.Address == text
}

func onlyCertificates(text []byte) bool {
	block, rest := pem.Decode(text)
	found := block != nil
	for ; block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			return false
		}
	}
	return found
}
