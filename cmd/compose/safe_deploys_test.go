package compose

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestSafeDeploys(t *testing.T) {
	const key, refusal = safeDeploysKey + ": ", "x-safe-deploys: write true or false"
	for name, c := range map[string]struct{ first, second, want string }{
		"absent":           {want: "nil"},
		"on":               {first: key + "true", want: "true"},
		"off":              {first: key + "false", want: "false"},
		"a variable":       {first: key + "${SAFE:-true}", want: "true"},
		"a later file":     {first: key + "true", second: key + "false", want: "false"},
		"an earlier file":  {first: key + "true", second: "name: shop", want: "true"},
		"reset":            {first: key + "true", second: key + "!reset null", want: "nil"},
		"another word":     {first: key + "always", want: "a.yaml:2: " + refusal},
		"no value":         {first: key, want: "a.yaml:2: " + refusal},
		"a mapping":        {first: key + "{undo: true}", want: "a.yaml:2: " + refusal},
		"wrong, and later": {first: key + "true", second: key + "1", want: "b.yaml:1: " + refusal},
		"misspelled": {first: "x-safe_deploy: false",
			want: "a.yaml:2: x-safe_deploy has no effect (did you mean x-safe-deploys?)"},
		"in a service": {second: "services: {web: {" + key + "true}}", want: "b.yaml:1: service web: " +
			"x-safe-deploys has no effect in a service: write it at the top level, for the whole stack"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			from := Source{Files: []string{"a.yaml", "b.yaml"}, Stack: "shop"}
			for i, text := range []string{"services: {web: {image: x}}\n" + c.first, c.second} {
				if err := os.WriteFile(from.Files[i], []byte(text+"\n"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			stack, err := Load(t.Context(), from)
			if err != nil {
				if err.Error() != c.want {
					t.Errorf("got %q, want %q", err, c.want)
				}
				return
			}
			if got := safeDeploysOf(stack) + strings.Join(stack.Notes, "\n"); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			text, _, err := Merged(t.Context(), from)
			if err != nil {
				t.Fatal(err)
			}
			from.Files, from.Stdin = []string{stdin}, strings.NewReader(string(text))
			if again, err := Load(t.Context(), from); err != nil || safeDeploysOf(again) != safeDeploysOf(stack) {
				t.Errorf("the merged file has another value, or %v:\n%s", err, text)
			}
		})
	}
}

func safeDeploysOf(s *Stack) string {
	if s.SafeDeploys == nil {
		return "nil"
	}
	return fmt.Sprint(*s.SafeDeploys)
}
