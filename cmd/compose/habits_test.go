package compose

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

func TestBracesInVariables(t *testing.T) {
	var p state.Placeholders
	p.Task.Slot, p.Service.Labels = "2", map[string]string{"a": "b"}
	for value, want := range map[string]string{
		"{{.Title}}": "{{.Title}}", "{{ user | upper }} {{{x}}} {{": "{{ user | upper }} {{{x}}} {{",
		"{{.Title}}-{{ .Task.Slot }}": "{{.Title}}-2", `{{"{{"}}x}}`: "{{x}}", "{{.Service.Labels.a}}": "b",
		"{{if .Task.Slot}}yes{{end}}": "yes", "{{.Task.Slto}}": "",
	} {
		got, err := p.Expand(literalBraces([]string{"A=" + value})[0])
		if (want != "" && got != "A="+want) || (want == "" && err == nil) {
			t.Errorf("%s: %q, %v", value, got, err)
		}
	}
}

func TestNameOfTheDirectory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "My Shop.v2_", "compose.yaml")
	if err := os.Mkdir(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte("services: {laravel.test: {image: a}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	from := Source{Files: []string{file}}
	if _, err := Load(t.Context(), from); err == nil || !strings.Contains(err.Error(), "`meshswarm deploy myshopv2`") {
		t.Errorf("without a terminal: %v", err)
	}
	from.NameFromDir = true
	stack, err := Load(t.Context(), from)
	if err != nil {
		t.Fatal(err)
	}
	if s := stack.Services[0].Spec; s.Name != "myshopv2_laravel-test" ||
		s.TaskTemplate.Networks[0].Aliases[0] != "laravel.test" {
		t.Errorf("service %s, with %v", s.Name, s.TaskTemplate.Networks)
	}
}

func TestPathsOfAProjectInTheHomeDirectory(t *testing.T) {
	home := t.TempDir()
	l := &load{Machine: Machine{Home: home}, dir: home, sources: &sourceFiles{}}
	for written, want := range map[string]string{"./keys": "./keys", "~/keys": "~/keys", "${KEYS}": "~/keys"} {
		if got := l.pathOf(filepath.Join(home, "keys"), written); got != want {
			t.Errorf("%s is %s, want %s", written, got, want)
		}
	}
}
