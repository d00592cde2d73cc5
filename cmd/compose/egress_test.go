package compose

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state/egress"
)

// egressOf loads files, and returns the label of the service or job web, "-" without one, or the error.
func egressOf(t *testing.T, texts ...string) string {
	dir := t.TempDir()
	from := Source{Stack: "shop", Env: []string{"LIST=public:443, 10.0.0.1", "WRONG=10.0.0.1/8"}}
	for i, text := range texts {
		from.Files = append(from.Files, filepath.Join(dir, string(rune('a'+i))))
		if err := os.WriteFile(from.Files[i], []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stack, err := Load(t.Context(), from)
	if err != nil {
		return strings.ReplaceAll(err.Error(), dir+string(filepath.Separator), "")
	}
	for _, s := range stack.Services {
		if list, found := s.Spec.Labels[egress.Label]; found && s.Key == "web" {
			return list
		}
	}
	return "-"
}

const webLines = "services:\n  web:\n    image: web\n    "

func TestEgress(t *testing.T) {
	const lan, extends = "x-egress: [10.0.0.0/8]", "\n    extends: base\n  base:\n    image: web\n    "
	for _, c := range []struct {
		want  string
		files []string
	}{
		{"-", []string{""}},
		{"none", []string{"x-egress: []"}},
		{"none", []string{"x-egress: none"}},
		{"public", []string{"x-egress: public"}},
		{"public:443,10.0.0.1", []string{"x-egress: ${LIST}"}},
		{"a.example:443,*.example.net,[::1]:80", []string{`x-egress: [A.example:443, "*.example.net", "[::1]:80"]`}},
		{"public,a.example", []string{"x-shared: &shared [public]\n    x-egress: [*shared, a.example]"}},
		{"10.0.0.0/8", []string{lan, ""}},
		{"10.0.0.0/8,public", []string{lan, "x-egress: [public, 10.0.0.0/8]"}},
		{"public", []string{"x-egress: []", "x-egress: [public]"}},
		{"none", []string{lan, "x-egress: []"}},
		{"public", []string{lan, "x-egress: []", "x-egress: [public]"}},
		{"public", []string{lan, "x-egress: !override [public]"}},
		{"none", []string{lan, "x-egress: !override []"}},
		{"-", []string{lan, "x-egress: !reset null"}},
		{"10.0.0.0/8", []string{extends + lan}},
		{"none", []string{extends + "x-egress: []"}},
		{"10.0.0.0/8,public", []string{"x-egress: [public]" + extends + lan}},
		{"none", []string{"x-egress: []" + extends + lan}},
		{"public", []string{"x-egress: [public]" + extends + "x-egress: []"}},
		{"public", []string{"x-egress: *all\n" + "x-egress: &all [public]"}},
	} {
		var texts []string
		for _, lines := range c.files {
			own, top, _ := strings.Cut(lines, "\nx-")
			if top != "" {
				top = "x-" + top + "\n"
			}
			texts = append(texts, top+webLines+own)
		}
		if got := egressOf(t, texts...); got != c.want {
			t.Errorf("%q: got %q, want %q", c.files, got, c.want)
		}
	}
	const job = "jobs:\n  web:\n    image: web\n    triggers: {manual: true}\n    x-egress: []"
	if got := egressOf(t, job); got != "none" {
		t.Errorf("a job: %s", got)
	}
}

func TestEgressMistakes(t *testing.T) {
	for lines, want := range map[string]string{
		"x-egress:\n      - public\n      - a.example:0":    `a:6: service web: x-egress: "a.example:0": write a port`,
		"x-egress:\n      - ${WRONG}\n      - public":       `a:5: service web: x-egress: "10.0.0.1/8": write 10.`,
		"x-egress:\n      - public\n      - a.example: 443": "a:6: service web: x-egress: write a list of texts",
		"x-egress:\n      - public\n      - *.example.net":  "a:6: invalid YAML",
		"x-egress: [db]":  `a:4: service web: x-egress: "db": write public, an address`,
		"x-egress: false": "a:4: service web: x-egress: write a list of texts",
		"x-egress:":       "a:4: service web: x-egress has no value",
		"x-egres: []":     "a:4: service web: x-egres has no effect (did you mean x-egress?)",
		"x-egress: []\n    deploy: {labels: {meshswarm.egress: none}}": "a:4: service web: x-egress: deploy.labels has",
		"deploy:\n      x-egress: []":                                  "a:5: service web: x-egress has no effect",
		"\nx-egress: [public]":                                         "a:5: x-egress has no effect at the top",
		"\nnetworks:\n  default:\n    x-egress: []":                    "a:7: network default: x-egress has no effect",
	} {
		if got := egressOf(t, webLines+lines); !strings.HasPrefix(got, want) || strings.Contains(got, "\n") {
			t.Errorf("%q: got %q, want %q", lines, got, want)
		}
	}
	got := egressOf(t, webLines+"x-egress:\n      - db", webLines+"x-egress: [public]")
	if !strings.HasPrefix(got, "a:5: ") {
		t.Errorf("a mistake in the first of two files: %s", got)
	}
}
