package compose

import (
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// certificateKey is the key of a top-level secret that holds a certificate for a domain. It takes precedence over a
// file or a variable, which the secret may have for `docker compose`.
const certificateKey = "x-certificate"

// withCertificates returns the files for compose-go, which refuses a secret without a source. One more file gives each
// certificate an empty driver, which counts as one.
func (l *load) withCertificates() (types.ConfigDetails, error) {
	drivers := map[string]any{}
	for _, config := range l.config.ConfigFiles {
		for _, doc := range l.sources.file(config.Filename).docs {
			secrets := child(root(doc), "secrets")
			for i := 1; secrets != nil && i < len(secrets.Content); i += 2 {
				secret := resolved(secrets.Content[i])
				if child(secret, certificateKey) != nil && child(secret, "driver") == nil {
					drivers[secrets.Content[i-1].Value] = map[string]string{"driver": ""}
				}
			}
		}
	}
	if len(drivers) == 0 {
		return l.config, nil
	}

	text, err := dump(map[string]any{"secrets": drivers})
	config := l.config
	config.ConfigFiles = append(slices.Clone(config.ConfigFiles), types.ConfigFile{Filename: stdin, Content: text})
	return config, err
}

// dropEmptyDrivers removes from the merged files what withCertificates has added.
func dropEmptyDrivers(model map[string]any) {
	for _, secret := range submaps(model["secrets"]) {
		if secret["driver"] == "" {
			delete(secret, "driver")
		}
	}
}

func isCertificate(o types.SecretConfig) bool {
	_, has := o.Extensions[certificateKey]
	return has
}

// certificate converts a secret with certificateKey.
func (l *load) certificate(key string, o types.SecretConfig) Secret {
	at := []string{"secrets", key, certificateKey}
	text, _ := o.Extensions[certificateKey].(string)
	domain, err := sitespec.ParseCertificateDomain(sitespec.ASCIIDomain(text))
	switch {
	case err != nil:
		l.errorAt(at, "secret %s: %s: %v", key, certificateKey, err)
	case bool(o.External), o.Driver != "", o.TemplateDriver != "":
		l.errorAt(at, "secret %s: %s cannot be used with external, driver or template_driver", key, certificateKey)
	}

	out := Secret{Key: key}
	out.Spec.Name = l.objectName(key, types.FileObjectConfig(o))
	out.Spec.Labels = l.stack.labels(o.Labels)
	out.Spec.Driver = &swarm.Driver{Name: state.CertificateDriver + domain}
	return out
}
