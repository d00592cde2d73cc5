package compose

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestGaps deploys a service with its variables and optional.env, and then without them.
func TestGaps(t *testing.T) {
	const url = "environment: {URL: 'postgres://app:${PW}@db'}"

	for _, c := range []struct{ before, after, want string }{
		{before: "environment: {A: '${PW}'}", want: "c.yml:2: variable PW is not set, so service a would lose the val"},
		{before: "environment: [A=$PW]", want: "deploy once with PW= to"},
		{before: "environment: {<<: {A: $PW}, B: b}", want: "the value of A"},
		{before: "environment: {PW: }", want: "variable PW is not set"},
		{before: "environment: [PW]", want: "variable PW is not set"},
		{before: url, want: "a part of the value of URL"},
		{before: url, after: strings.Replace(url, "@db", "@other/x", 1), want: "a part of the value of URL"},
		{before: `command: 'redis --requirepass "${PW}" --save'`, want: "a part of its command"},
		{before: `command: 'redis --requirepass ${PW}'`, want: "a part of its command"},
		{before: `entrypoint: [run, '${PW}']`, want: "a part of its entrypoint"},
		{before: `healthcheck: {test: 'ping -a ${PW}'}`, want: "its health check"},
		{before: "labels: {l: $PW}", want: "the label l"},
		{before: "deploy: {labels: [l=$PW]}", want: "the label l"},
		{before: "volumes: ['${DATA}/db:/db']", want: "the source of /db"},
		{before: "ports: ['${ADDRESS}:80:80']", want: "the address of port 80"},
		{before: "env_file: [{path: optional.env, required: false}]", want: "optional.env is missing, so service a"},
		{before: "env_file: bare.env", want: "variable PW is not set"},
		{before: "env_file: url.env", want: "a part of the value of URL"},

		{before: "environment: {A: '${PW:-}'}"},
		{before: "environment: {A: $PW}", after: "environment: {A: '', B: $PW}"},
		{before: "environment: {A: $NEVER, NEVER: }"},
		{before: "environment: {A: 'a:${NEVER}@db'}", after: "environment: {A: 'a:${NEVER}@other'}"},
		{before: "command: run", after: "command: 'run ${NEVER}'"},
		{before: "env_file: [{path: never.env, required: false}], environment: {A: a}"},
	} {
		t.Chdir(t.TempDir())
		load := func(keys string, env ...string) *Service {
			write := map[string]string{
				"c.yml": "services:\n  a: {image: a, " + keys + "}", "bare.env": "PW", "url.env": "URL=a:${PW}@db",
			}
			if len(env) > 0 {
				write["optional.env"] = "KEY=hunter2"
			}
			os.Remove("optional.env")
			for name, text := range write {
				if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}

			stack, err := Load(t.Context(), Source{Files: []string{"c.yml"}, Stack: "s", Env: env})
			if err != nil {
				t.Fatalf("%s: %v", keys, err)
			}
			return &stack.Services[0]
		}
		if c.after == "" {
			c.after = c.before
		}

		deployed := load(c.before, "PW=hunter2", "DATA=/srv", "ADDRESS=127.0.0.1")
		next := load(c.after)
		var err error
		for _, gap := range next.Gaps {
			err = errors.Join(err, gap.Loss(next, &deployed.Spec))
		}

		got := fmt.Sprint(err)
		if (err == nil) != (c.want == "") || !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s, then %s: got %s, want %q", c.before, c.after, got, c.want)
		}
	}
}
