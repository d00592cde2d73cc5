package compose

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// fates are the possible treatments of a key, the worst first.
var fates = []string{"refused", "without effect", "partly honoured", "honoured"}

// TestReleasedKeys: keys of Compose files that a released version supports are still supported, and those that it
// accepts are still accepted. A key counts as supported if a file of the corpus has another meaning without it, or is
// refused; as partly supported if serviceKeys has a note on it.
func TestReleasedKeys(t *testing.T) {
	today := map[string]string{}
	t.Run("corpus", func(t *testing.T) {
		t.Chdir("testdata/corpus")
		files, err := filepath.Glob("*.yaml")
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			tryKeys(t, file, today)
		}
	})
	for key := range topKeys {
		today[key] = "refused"
	}
	for key, v := range serviceKeys {
		key = "services.*." + key
		switch {
		case v.refuse != "":
			today[key] = "refused"
		case today[key] == "":
			today[key] = "without effect"
		case v.note != "" || v.warn != "":
			today[key] = "partly honoured"
		}
	}
	releasedtest.Check(t, "keys", today, func(was, now string) bool {
		return slices.Index(fates, now) > slices.Index(fates, was)
	})
}

// tryKeys loads a file without each of its keys in turn, and adds the keys that make a difference to honoured, with "*"
// for names that users choose. It skips files that are refused, and files with anchors, because other keys need those.
func tryKeys(t *testing.T, file string, honoured map[string]string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil || bytes.ContainsAny(text, "&") {
		return
	}
	from := sourceOf(t, file)
	whole := meaning(t, from, &doc)
	if whole == "" {
		return
	}
	var try func(n *yaml.Node, known *keyTree, path string)
	try = func(n *yaml.Node, known *keyTree, path string) {
		if known == nil {
			return
		}
		if n.Kind == yaml.SequenceNode {
			for _, item := range n.Content {
				try(item, known.any, path)
			}
		}
		if n.Kind != yaml.MappingNode {
			return
		}
		all := n.Content
		for i := 0; i < len(all); i += 2 {
			name, value := all[i].Value, all[i+1]
			if known.named[name] == nil {
				try(value, known.any, path+"*.")
				continue
			}
			key := path + name
			if honoured[key] == "" {
				n.Content = slices.Delete(slices.Clone(all), i, i+2)
				if meaning(t, from, &doc) != whole {
					honoured[key] = "honoured"
				}
				n.Content = all
			}
			if honoured[key] != "" {
				try(value, known.named[name], key+".")
			}
		}
	}
	try(root(&doc), knownKeys(), "")
}

// meaning returns the stack that doc makes in place of the first file, as JSON without notes and lines; "" if it is
// refused.
func meaning(t *testing.T, from Source, doc *yaml.Node) string {
	text, err := yaml.Marshal(doc)
	if err != nil {
		t.Fatal(err)
	}
	from.Files, from.Stdin = slices.Concat([]string{stdin}, from.Files[1:]), bytes.NewReader(text)
	stack, err := Load(t.Context(), from)
	if err != nil {
		return ""
	}
	stack.Notes, stack.Files = nil, nil
	dropDeployHints(stack)
	for i := range stack.Services {
		stack.Services[i].At, stack.Services[i].BuildAt = "", ""
		if b := stack.Services[i].Build; b != nil {
			b.Missing = nil
		}
	}
	out, err := json.Marshal(stack)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}
