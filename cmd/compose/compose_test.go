package compose

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/updatetest"
)

// TestCorpus loads each file of testdata/corpus, and compares the result with the golden file beside it: the stack in
// the types of Docker's API, or the error. UPDATE=1 rewrites the golden files; read the differences.
//
// A first line "# files: a.yaml b.yaml" adds files, "# env-file: x" names files with variables, "# profiles: x" enables
// profiles, "# env: A=1 B=2" sets variables, and "# stack:" gives no name on the command line, so that the file has to.
func TestCorpus(t *testing.T) {
	t.Setenv("HOME", "/home/me")
	for _, file := range corpus(t) {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".yaml"), func(t *testing.T) {
			got := loaded(t, file)
			golden := strings.TrimSuffix(file, ".yaml") + ".golden"
			if updatetest.Requested(t).Results {
				if err := os.WriteFile(golden, got, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(golden)
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(got, want) {
				t.Errorf("the file means something else; %s.\ngot:\n%s\nwant:\n%s", updatetest.Hint, got, want)
			}
		})
	}
}

func corpus(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("testdata/corpus/*.yaml")
	if err != nil || len(files) < 40 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	return files
}

// loaded is the result of loading a file of the corpus, as text without the machine's paths.
func loaded(t *testing.T, file string) []byte {
	t.Helper()
	stack, err := Load(t.Context(), sourceOf(t, file))
	dir, wderr := os.Getwd()
	if wderr != nil {
		t.Fatal(wderr)
	}
	if err != nil {
		return []byte("error: " + strings.ReplaceAll(err.Error(), dir, "DIR") + "\n")
	}
	stack.Files = nil
	dropDeployHints(stack)
	text, err := json.Marshal(stack)
	if err != nil {
		t.Fatal(err)
	}
	var plain any
	if err := json.Unmarshal(text, &plain); err != nil {
		t.Fatal(err)
	}
	if text, err = dump(tidy(plain)); err != nil {
		t.Fatal(err)
	}
	return bytes.ReplaceAll(text, []byte(dir), []byte("DIR"))
}

// dropDeployHints removes what only a deploy reads, and is no part of the stack's meaning.
func dropDeployHints(stack *Stack) {
	stack.Cautions, stack.Inactive, stack.Variables, stack.Inputs = nil, nil, nil, nil
	for i := range stack.Services {
		stack.Services[i].Gaps, stack.Services[i].Unmet = nil, nil
	}
	for i := range stack.Configs {
		stack.Configs[i].Gaps = nil
	}
}

// tidy removes empty values, and shows data as text.
func tidy(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for key, one := range v {
			if data, ok := one.(string); ok && key == "Data" {
				text, err := base64.StdEncoding.DecodeString(data)
				if err != nil {
					panic(err)
				}
				one = string(text)
			}
			v[key] = tidy(one)
			if v[key] == nil {
				delete(v, key)
			}
		}
		if len(v) == 0 {
			return nil
		}
	case []any:
		for i := range v {
			v[i] = tidy(v[i])
		}
		if len(v) == 0 {
			return nil
		}
	case float64:
		return int64(v)
	case bool:
		if !v {
			return nil
		}
	case string:
		if v == "" {
			return nil
		}
	}
	return v
}

func sourceOf(t *testing.T, file string) Source {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	from := Source{Files: []string{file}, Stack: "shop", Env: []string{"HOME=/home/me", "FROM_SHELL=yes"}}
	for line := range strings.Lines(string(text)) {
		key, value, ok := strings.Cut(strings.TrimPrefix(line, "# "), ":")
		if !strings.HasPrefix(line, "# ") || !ok {
			break
		}
		switch words := strings.Fields(value); key {
		case "files":
			for _, w := range words {
				from.Files = append(from.Files, filepath.Join(filepath.Dir(file), w))
			}
		case "env-file":
			for _, w := range words {
				from.EnvFiles = append(from.EnvFiles, filepath.Join(filepath.Dir(file), w))
			}
		case "profiles":
			from.Profiles = words
		case "env":
			from.Env = append(from.Env, words...)
		case "stack":
			from.Stack = strings.Join(words, " ")
		}
	}
	return from
}
