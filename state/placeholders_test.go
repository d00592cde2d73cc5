package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

func TestPlaceholders(t *testing.T) {
	task := Task{ServiceID: "s1", ServiceName: "web", Slot: 3, NodeID: "n1"}
	task.ID = "t1"
	p := NewPlaceholders(&task, map[string]string{"a.b": "v"}, "host1",
		swarm.Platform{Architecture: "x86_64", OS: "linux"})
	for _, c := range []struct{ in, want string }{
		{"plain {x}", "plain {x}"},
		{"{{.Service.Name}}-{{.Task.Slot}}", "web-3"},
		{"{{.Service.ID}} {{.Task.ID}} {{.Task.Name}} {{.Node.ID}}", "s1 t1 web.3.t1 n1"},
		{"{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "linux/x86_64"},
		{`{{index .Service.Labels "a.b"}}`, "v"},
		{`{{join "-" .Service.Name .Node.Hostname}}`, "web-host1"},
	} {
		if got, err := p.Expand(c.in); err != nil || got != c.want {
			t.Errorf("%s: got %q, %v", c.in, got, err)
		}
	}
	for _, in := range []string{"{{", "{{.No.Such}}", "{{.Service.Labels.missing}}", `{{printf "%70000s" "x"}}`} {
		if got, err := p.Expand(in); err == nil {
			t.Errorf("%s: got %d bytes and no error", in, len(got))
		}
	}
}

func TestExpandContainer(t *testing.T) {
	var d Placeholders
	d.Task.Slot = "3"
	spec := swarm.ContainerSpec{
		Hostname: "{{.Task.Slot}}", Env: []string{"{{A}}={{.Task.Slot}}", "B"},
		Mounts: []mount.Mount{
			{
				Source:        "v-{{.Task.Slot}}",
				Target:        "/t",
				VolumeOptions: &mount.VolumeOptions{Labels: map[string]string{"k": "{{.Task.Slot}}"}},
			},
		},
	}
	kept := spec.Mounts[0].VolumeOptions
	if err := d.ExpandContainer(&spec); err != nil {
		t.Fatal(err)
	}
	if spec.Hostname != "3" || !slices.Equal(spec.Env, []string{"{{A}}=3", "B"}) || spec.Mounts[0].Source != "v-3" ||
		spec.Mounts[0].VolumeOptions.Labels["k"] != "3" {
		t.Errorf("expanded: %+v", spec)
	}
	if kept.Labels["k"] != "{{.Task.Slot}}" {
		t.Error("expanding changed the assignment")
	}
}

func TestExpandContent(t *testing.T) {
	var p Placeholders
	p.Service.Name = "web"
	f := Files{
		Secret: func(target string) (string, error) {
			if target != "pw" {
				return "", fmt.Errorf("secret target %s not found", target)
			}
			return "hunter2", nil
		},
		Config: func(string) (string, error) { return "{{.Task.ID}}", nil },
		Env:    func(name string) string { return map[string]string{"A": "b"}[name] },
	}
	for in, want := range map[string]string{
		`password={{secret "pw"}} {{env "A"}}{{env "X"}} {{.Service.Name}}`: "password=hunter2 b web",
		`{{config "c"}}`:                         "{{.Task.ID}}",
		`{{range 3}}x{{else}}y{{end}}`:           "xxx",
		`{{define "a"}}1{{end}}{{template "a"}}`: "1",
	} {
		if got, err := p.ExpandContent(in, f, 100); err != nil || got != want {
			t.Errorf("%s: got %q, %v", in, got, err)
		}
		if err := CheckContent(in); err != nil {
			t.Errorf("%s: %v", in, err)
		}
	}
	if _, err := p.ExpandContent(`{{secret "other"}}`, f, 100); err == nil ||
		!strings.Contains(err.Error(), "secret target other not found") {
		t.Errorf("unknown target: %v", err)
	}
	if err := CheckContent(`{{nope "x"}}`); err == nil {
		t.Error("an unknown function is accepted")
	}
}

// TestTemplateBombs: small templates that would run forever, or use all memory, are refused.
func TestTemplateBombs(t *testing.T) {
	doubling := `{{$a := printf "%1000s" "x"}}` + strings.Repeat(`{{$a = printf "%s%s" $a $a}}`, 60)
	for _, in := range []string{
		`{{range 9223372036854775807}}{{end}}`,
		`{{$n := 1000000}}{{range $n}}{{range $n}}{{end}}{{end}}`,
		`{{define "a"}}{{template "a"}}{{template "a"}}{{end}}{{template "a"}}`,
		doubling, `{{$a := html "&"}}` + strings.Repeat(`{{$a = html $a $a $a}}`, 60),
	} {
		if got, err := (Placeholders{}).Expand(in); err == nil {
			t.Errorf("%.60s: %d bytes and no error", in, len(got))
		}
	}
}

func FuzzExpand(f *testing.F) {
	f.Add(`{{.Service.Name}}`)
	f.Add(`{{range $i, $x := .Service.Labels}}{{$i}}{{end}}`)
	f.Add(`{{with .Task}}{{.ID}}{{else with .Node}}x{{end}}{{/* */}}{{break}}`)
	f.Fuzz(func(t *testing.T, in string) {
		if out, err := (Placeholders{}).Expand(in); err == nil && len(out) > max(maxExpanded, len(in)) {
			t.Errorf("%d bytes", len(out))
		}
	})
}
