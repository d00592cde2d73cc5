package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCertificates(t *testing.T) {
	const mail = `services:
  mail:
    image: mail
    secrets: [{source: tls, target: /m.crt}, {source: tls, target: /m.key}]
secrets:
  tls: `
	const converted = "meshswarm.certificate:mail.example.org with 0 bytes at 2 targets"

	for name, c := range map[string]struct{ secret, override, want string }{
		"alone":               {"{x-certificate: Mail.Example.org.}", "", converted},
		"from a variable":     {"{x-certificate: '${DOMAIN}'}", "", converted},
		"with Compose's file": {"{x-certificate: mail.example.org, file: missing.pem}", "", converted},
		"a second file":       {"{file: missing.pem}", "secrets: {tls: {x-certificate: mail.example.org}}", converted},
		"with a second file":  {"{x-certificate: mail.example.org}", "services: {mail: {init: true}}", converted},
		"international":       {"{x-certificate: bücher.example}", "", "meshswarm.certificate:xn--bcher-kva."},
		"a list":              {"{x-certificate: [a.test, b.test]}", "", "a:6: secret tls: x-certificate: write one"},
		"a URL":               {"{x-certificate: 'https://a.test'}", "", "a:6: secret tls: x-certificate: write one"},
		"an address":          {"{x-certificate: 192.0.2.1}", "", "a:6: secret tls: x-certificate: a certificate is"},
		"external":            {"{x-certificate: a.test, external: true}", "", "a:6: secret tls: x-certificate cannot"},
		"a misspelled key":    {"{x-cert: a.test}", "", "a:6: secret tls: x-cert has no effect (did you mean"},
		"misplaced":           {"{file: a}", "services: {mail: {x-certificate: a.test}}", "b:1: service mail: x-cert"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			from := Source{Stack: "shop", Env: []string{"DOMAIN=mail.example.org"}}
			for i, text := range []string{mail + c.secret, c.override} {
				if text == "" {
					continue
				}
				from.Files = append(from.Files, filepath.Join(dir, "ab"[i:i+1]))
				if err := os.WriteFile(from.Files[i], []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}

			stack, err := Load(t.Context(), from)
			got := strings.ReplaceAll(fmt.Sprint(err), dir+string(filepath.Separator), "")
			if err == nil {
				secret := stack.Secrets[0].Spec
				got = fmt.Sprintf("%s with %d bytes at %d targets", secret.Driver.Name, len(secret.Data),
					len(stack.Services[0].Spec.TaskTemplate.ContainerSpec.Secrets))
			}
			if !strings.HasPrefix(got, c.want) || strings.Contains(got, "\n") {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}
