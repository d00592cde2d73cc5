package state

import (
	"bytes"
	"encoding/pem"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/sitespec"
)

// CertificateDriver, followed by a domain, is the driver of a secret that holds a certificate for tasks. Such a secret
// has no content of its own: each task gets the certificate that the swarm has when it starts.
const CertificateDriver = "meshswarm.certificate:"

// forTasks ends the key of a Certificate for tasks.
const forTasks = "/tasks"

// CertificateKey returns the key of the Certificate of a host, which is for its sites or for tasks.
func CertificateKey(host string, isForTasks bool) string {
	if isForTasks {
		return host + forTasks
	}
	return host
}

// ParseCertificateKey is the inverse of CertificateKey.
func ParseCertificateKey(key string) (host string, isForTasks bool) {
	return strings.CutSuffix(key, forTasks)
}

// TaskCertificate finds the certificate that tasks get for a domain.
func (v View) TaskCertificate(domain string) *Certificate { return v.Certificate(domain + forTasks) }

// CertificateDomain returns the domain of a secret that holds a certificate for tasks.
func CertificateDomain(secret *swarm.SecretSpec) (domain string, isCertificate bool) {
	if secret.Driver == nil {
		return "", false
	}
	return strings.CutPrefix(secret.Driver.Name, CertificateDriver)
}

// CertificateDomains returns the domains whose certificates the tasks of a service get.
func (v View) CertificateDomains(s *Service) (domains []string) {
	if s == nil || s.PendingDelete || s.Spec.TaskTemplate.ContainerSpec == nil {
		return nil
	}

	for _, ref := range s.Spec.TaskTemplate.ContainerSpec.Secrets {
		secret := v.Secret(ref.SecretID)
		if secret == nil {
			continue
		}
		if domain, ok := CertificateDomain(&secret.Spec); ok && !slices.Contains(domains, domain) {
			domains = append(domains, domain)
		}
	}
	return domains
}

// CertificateUsers returns the services whose tasks get a certificate, by its domain.
func (v View) CertificateUsers() map[string][]*Service {
	users := map[string][]*Service{}
	for _, s := range v.Services() {
		for _, domain := range v.CertificateDomains(s) {
			users[domain] = append(users[domain], s)
		}
	}
	return users
}

// NeedsChallenges reports whether a CA has to reach the nodes to validate a certificate for the tasks of a service.
func (v View) NeedsChallenges(s *Service) bool {
	isPublic := func(domain string) bool { return !sitespec.IsPrivate(domain) }
	return slices.ContainsFunc(v.CertificateDomains(s), isPublic) && v.DNSProvider().Secret == ""
}

// TaskFile returns the key and the chain in one file, in the order that Postfix requires.
func (c *Certificate) TaskFile() []byte { return slices.Concat(c.PrivateKey, c.Chain) }

// CertificatePart returns what a task finds at a target, of the result of TaskFile: the key if the target ends in .key,
// the chain if it ends in .crt, and otherwise both.
func CertificatePart(file []byte, target string) []byte {
	_, chain := pem.Decode(file)
	switch path.Ext(target) {
	case ".key":
		return bytes.TrimSuffix(file, chain)
	case ".crt":
		return chain
	}
	return file
}

// ContentForm says what a node does with the content of a secret or config before a task gets it. The values are sent
// to nodes.
type ContentForm byte

// The forms of content.
const (
	PlainContent ContentForm = iota
	// TemplateContent has placeholders.
	TemplateContent
	// CertificateContent is the result of Certificate.TaskFile.
	CertificateContent
)

// FormOf returns the form of a secret or config that has the given template driver, which may be nil.
func FormOf(templating *swarm.Driver) ContentForm {
	if templating != nil {
		return TemplateContent
	}
	return PlainContent
}
