package compose

import (
	"strings"
	"testing"
)

func TestCopies(t *testing.T) {
	for value, want := range map[string]string{
		`2`:                              "copies=2",
		`{}`:                             "copies=1",
		`{failover: 30s, keep: 3}`:       "copies=1 failover=30s keep=3",
		`{outside: store, every: 1h}`:    "every=1h outside=shop_store",
		`{outside: store, failover: 9s}`: "copies=1 failover=9s outside=shop_store",
		`{count: 0}`:                     "copies=0",
		`{count: 0, failover: 30s}`:      "x-copies.failover needs a copy on another node",
		`{outside: other}`:               "x-copies.outside: secret other is not defined: add it to the top-level",
		`{copies: 2}`:                    "x-copies.copies: unknown key: valid keys are before, count",
		`{before: [pg_dump, --clean]}`:   "x-copies.before: write a single value",
	} {
		file := "services:\n  db:\n    image: db\n    x-copies: " + value + "\nsecrets: {store: {environment: STORE}}\n"
		stack, err := Load(t.Context(), Source{
			Files: []string{"-"}, Stdin: strings.NewReader(file), Stack: "shop", Env: []string{"STORE=x"},
		})
		if err != nil {
			if !strings.Contains(err.Error(), "standard input:4: service db: "+want) {
				t.Errorf("%s: %v, want %s", value, err, want)
			}
			continue
		}
		var got []string
		for _, key := range []string{"copies", "every", "failover", "keep", "outside"} {
			if text, ok := stack.Services[0].Spec.Labels["meshswarm.volumes."+key]; ok {
				got = append(got, key+"="+text)
			}
		}
		if strings.Join(got, " ") != want || (len(stack.Secrets) != 1 && strings.Contains(want, "outside")) {
			t.Errorf("%s: %s, want %s; %d secrets", value, got, want, len(stack.Secrets))
		}
	}
}

func TestBackupKeyOfMount(t *testing.T) {
	const bind = "type: bind, source: /mnt/media, target: /media/, "
	for mount, want := range map[string]string{
		bind + "x-backup: true":                         "true",
		bind + "x-backup: 'false'":                      "false",
		bind + "x-backup: {schedule: daily}":            "",
		"type: volume, target: /media, x-backup: false": "false",
		bind + "bind: {x-backup: true}":                 "has no effect under bind",
		"type: tmpfs, target: /media, x-backup: true":   "a tmpfs is in no backup",
	} {
		file := "services: {db: {image: db, volumes: [{" + mount + "}]}}"
		stack, err := Load(t.Context(), Source{Files: []string{"-"}, Stdin: strings.NewReader(file), Stack: "shop"})
		if err != nil {
			if len(want) <= len("false") || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", mount, err, want)
			}
		} else if got := stack.Services[0].Spec.Labels["meshswarm.volumes.backup./media"]; got != want {
			t.Errorf("%s: the label is %q, want %q", mount, got, want)
		}
	}
}

func TestBackupKey(t *testing.T) {
	for line, want := range map[string]string{
		`x-backup: false`:                         "false",
		`x-backup: "true"`:                        "true",
		`x-backup: {schedule: daily}`:             "",
		`x-copies: 1`:                             "",
		`x-copies: {count: 0, outside-every: 5m}`: "true",
	} {
		file := "services:\n  db:\n    image: db\n    " + line + "\n"
		stack, err := Load(t.Context(), Source{Files: []string{"-"}, Stdin: strings.NewReader(file), Stack: "shop"})
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if got := stack.Services[0].Spec.Labels["meshswarm.volumes.backup"]; got != want {
			t.Errorf("%s: the label is %q, want %q", line, got, want)
		}
	}
}
