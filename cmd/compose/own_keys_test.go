package compose

import (
	"strings"
	"testing"
)

func TestOwnKeys(t *testing.T) {
	service := func(keys string) string { return "services: {a: {image: a, " + keys + "}}\n" }
	mount := func(keys string) string {
		return service("volumes: [{type: volume, source: d, target: /d, "+keys+"}]") + "volumes: {d: }"
	}
	const plain = "services: {a: {image: a}}\n"

	for _, c := range []struct{ text, want string }{
		{plain + "volumes: {d: {x-copies: 1}}", ":2: volume d: x-copies has no effect in a volume: write it in a serv"},
		{plain + "volumes: {d: {x-backup: false}}", "x-backup has no effect in a volume"},
		{plain + "x-copies: 1", "x-copies has no effect at the top"},
		{plain + "secrets: {s: {external: true, x-env: PW}}", "secret s: x-env has no effect in a secret"},
		{service("deploy: {x-copies: 1}"), "service a: x-copies has no effect under deploy"},
		{service("x-copy: 1"), "x-copy has no effect (did you mean x-copies?)"},
		{service("x-backups: false"), "did you mean x-backup?"},
		{service("x-backup: no"), "x-backup: write true or false"},
		{service("x-mount: send"), "x-mount has no effect in a service"},
		{service("labels: [x-web=a.test:80]"), "x-web has no effect under labels"},
		{mount("x-copies: 1"), "x-copies has no effect under volumes"},
		{mount("volume: {x-backup: false}"), "x-backup has no effect under volume:"},
		{"x-d: &d {x-copies: 1}\n" + service("deploy: {<<: *d}"), ":1: service a: x-copies has no effect under deploy"},
		{"jobs: {j: {image: a, triggers: {manual: true}, x-deploy: {x-timeout: 1m}}}", "job j: x-timeout has no eff"},

		{text: "x-copy: &copy {image: a}\nservices: {a: *copy}"},
		{text: "x-web: &web {image: a, x-web: 'a.test:80'}\nservices: {a: {<<: *web}}"},
		{text: plain + "x-env: {A: b}\nx-deploy: {replicas: 2}\nx-backup: {image: restic}"},
		{text: service("x-ports: [80], x-casaos: {x-web: 1}, x-env: prod, environment: {x-web: a}")},
		{text: "services: {x-web: {image: a}}"},
		{text: mount("x-backup: false")},
	} {
		_, err := Load(t.Context(), Source{Files: []string{stdin}, Stdin: strings.NewReader(c.text), Stack: "s"})
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s\ngot %v, want %q", c.text, err, c.want)
		}
	}
}
