package compose

import (
	"strings"
	"testing"
)

// TestErrorsHavePlaces: an error lists all mistakes of the files, each with its line and a hint.
func TestErrorsHavePlaces(t *testing.T) {
	service := "services:\n  a:\n    image: x\n"
	for name, test := range map[string]struct {
		text string
		want []string // the beginning of each line of the error, without the file's name, and a part of it after "…"
	}{
		"unset volume": {
			service + `    volumes: ["${DATA}:/data"]`,
			[]string{"4: variable DATA is not set", `4: service a: volume ":/data": empty section`},
		},
		"unset number": {
			service + `    deploy: {replicas: "${N}"}`,
			[]string{"4: variable N is not set", `4: services.a.deploy.replicas: "" is not a number`},
		},
		"unset size": {
			service + `    mem_limit: "${N}"`,
			[]string{"4: variable N is not set", "4: …invalid size"},
		},
		"no number": {
			service + `    deploy: {replicas: two}`,
			[]string{`4: services.a.deploy.replicas: "two" is not a number`},
		},
		"required variables": {
			service + "    user: ${U:?who}\n    environment:\n      P: ${P:?pw}",
			[]string{"4: …variable U is missing a value: who", "6: …variable P is missing a value: pw"},
		},
		"open variable": {
			service + `    user: "${U"`,
			[]string{`4: services.a.user: "${U": a variable is written ${NAME}`},
		},
		"indentation":     {service + "   user: y\n    init: true", []string{"4: invalid YAML: …indentation"}},
		"open quote":      {service + "    user: \"y\n    init: true\n", []string{"4: invalid YAML: …quote"}},
		"open bracket":    {service + "    command: [a\n", []string{"4: invalid YAML: …bracket"}},
		"colon in a text": {service + "    command: echo a: b", []string{"4: invalid YAML: …quote any text"}},
		"tab":             {service + "\tuser: y", []string{"4: invalid YAML: …tabs"}},
		"no-break space": {
			"services:\n  a:\u00a0\n    image: x", []string{"2: invalid YAML: there is a no-break space"},
		},
		"no-break in a value": {
			"services:\n  a:\n    image:\u00a0x",
			[]string{"2: services.a must be a mapping: it has a no-break space"},
		},
		"two keys": {
			service + "    image: y\n    user: z\n    user: z",
			[]string{"4: image occurs here a second time, after line 3", "6: user …line 5"},
		},
		"mapping in a list": {
			service + "    labels: [a: b]",
			[]string{"4: services.a.labels.0 must be a string: write a=b"},
		},
		"version number":     {"version: 3\n" + service, []string{`1: version must be a string: write "3"`}},
		"three GPUs":         {service + "    gpus: 3", []string{"4: services.a.gpus must be all or a list: …count"}},
		"no services":        {"services:\n", []string{"1: services must be a mapping: it is empty"}},
		"no name":            {"name:\n" + service, []string{"1: name must be a string: it is empty"}},
		"volume's name":      {service + "volumes:\n  a b:\n", []string{`5: volumes: the name "a b"`}},
		"services as a list": {"services:\n  - a:\n      image: x", []string{`2: services is a list: write "NAME:"`}},
		"several faults": {service +
			"    ports: \"80:80\"\n    environment: 5\n    stop_grace_period: 5\n  b:\n    image: [x]", []string{
			`4: services.a.ports must be a list: write ["80:80"]`, "5: services.a.environment must be a mapping",
			`6: services.a.stop_grace_period must be a string: write "5s"`, "8: services.b.image must be a string"}},
		"lost service": {service + "    extends: {service: b}",
			[]string{"2: service a extends b, which is not in"}},
		"a job that extends": {service + "jobs:\n  j:\n    extends: a\n    triggers: {manual: true}",
			[]string{"6: jobs.j.extends is not supported: …<<: *NAME"}},
		"no percentage":    {service + "    mem_swappiness: 101", []string{"4: services.a.mem_swappiness: …0 and 100"}},
		"two merges":       {"x-a: &a {}\n" + service + "    <<: *a\n    <<: *a", []string{"6: …write <<: [*a, *b]"}},
		"no duration":      {service + "    stop_grace_period: 5x", []string{"4: services.a.stop_grace_period: …5x"}},
		"no boolean":       {service + "    init: maybe", []string{"4: services.a.init: invalid boolean: maybe"}},
		"another encoding": {service + "    environment: {A: Gr\xfc\xdfe}", []string{"4: …save the file as UTF-8"}},
		"env file's format": {
			service + "    env_file: [{path: nowhere, format: toml}]",
			[]string{`4: service a: env_file: unknown format "toml"`},
		},
		"missing files": {
			service + "    env_file: a.env\n    label_file: b.env",
			[]string{"4: service a: env_file: …a.env", "5: service a: label_file: …b.env"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Load(t.Context(), Source{Files: []string{stdin}, Stdin: strings.NewReader(test.text),
				Stack: "shop"})
			if err == nil {
				t.Fatal("it is taken")
			}
			lines := strings.Split(err.Error(), "\n")
			for i, want := range test.want {
				start, part, _ := strings.Cut("standard input:"+want, "…")
				if i >= len(lines) || !strings.HasPrefix(lines[i], start) || !strings.Contains(lines[i], part) {
					t.Errorf("line %d of the error is not %q", i+1, want)
				}
			}
			if t.Failed() || len(lines) != len(test.want) {
				t.Errorf("got %d lines, want %d:\n%s", len(lines), len(test.want), err)
			}
		})
	}
}
