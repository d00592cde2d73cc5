package compose

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/google/go-cmp/cmp"
)

// FuzzLoad: whatever a file contains, Load returns a stack or an error.
func FuzzLoad(f *testing.F) {
	seeds, err := filepath.Glob("testdata/corpus/*.yaml")
	if err != nil || len(seeds) == 0 {
		f.Fatal(seeds, err)
	}
	for _, file := range seeds {
		text, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(string(text))
	}
	f.Fuzz(func(t *testing.T, text string) {
		stack, err := Load(t.Context(), Source{Files: []string{stdin}, Stdin: strings.NewReader(text), Stack: "shop",
			Env: []string{"A=1"}})
		if (stack == nil) == (err == nil) {
			t.Errorf("%v and %v", stack, err)
		}
		// Merged may accept what Load refuses, because it leaves the variables in.
		_, _, _ = Merged(t.Context(), Source{Files: []string{stdin}, Stdin: strings.NewReader(text), Raw: true})
	})
}

// FuzzEnvFile: an env file without notes has the same values in docker compose.
func FuzzEnvFile(f *testing.F) {
	for _, text := range []string{
		"A=1\nB=$A${C:-x}\n", "export A = \"b\\n$A\" # c\nB: 'x\ny'\n", "A=\"x\" y\nB='\n", "A=Su$Xer7 #1\n\nHOST\n",
		"A=${\r\nB=$$\n",
	} {
		f.Add(text)
	}
	lookup := func(name string) (string, bool) { return "db1", name == "HOST" }
	f.Fuzz(func(t *testing.T, text string) {
		ours := map[string]string{}
		notes, err := parseEnvFile("a.env", []byte(text), lookup, ours)
		if err != nil || len(notes) > 0 || strings.ContainsAny(text, "\r\x00\ufeff") {
			return
		}
		theirs, err := dotenv.ParseWithLookup(strings.NewReader(text), lookup)
		if diff := cmp.Diff(theirs, ours); diff != "" && err == nil {
			t.Errorf("docker compose reads something else (-compose +got):\n%s", diff)
		}
	})
}
