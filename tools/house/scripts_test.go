package house

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	// shellPath finds a word with a slash, up to its first variable. It may have wildcards, and lists in braces.
	shellPath = regexp.MustCompile(`(?m)(?:^|[\s"'(=` + "`" + `])(?:\./)?([\w.-]+/(?:[\w.*/-]|\{[\w.,/-]+\})*)(\$?)`)
	braceList = regexp.MustCompile(`\{([^{}]*)\}`)
	// placeholder ends a path in a usage text, such as integration/AREA.
	placeholder = regexp.MustCompile(`/[A-Z]+$`)
	// besideScript finds a path that begins at the script's own directory.
	besideScript = regexp.MustCompile(`(cd )?"\$\(dirname "\$0"\)/([^"]+)"`)
	scriptName   = regexp.MustCompile(`(?:^|[\s("` + "`" + `])(scripts/[\w/-]+\.sh)`)
)

// inDataDir are paths in a node's data directory that look like those of the package engine.
var inDataDir = []string{"engine/c/*/pid", "engine/run", "engine/runsc"}

// TestScriptPaths: the paths that scripts, workflows and the Makefile name exist. Many of them run only for a release.
func TestScriptPaths(t *testing.T) {
	tree := readDocuments(t, os.DirFS(root))
	tooling := regexp.MustCompile(`^(Makefile|\.ci/run|\.ci/lint/older\.txt|\.github/.*\.yml|scripts/.*\.sh)$`)

	checked := 0
	for _, name := range tree.paths {
		if !tooling.MatchString(name) && path.Ext(name) != ".go" {
			continue
		}
		text, err := os.ReadFile(path.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}

		var missing []string
		switch {
		case tooling.MatchString(name):
			checked++
			missing = tree.missingInScript(name, string(text))
		case name != "tools/house/scripts_test.go":
			missing = tree.missingScripts(name, string(text))
		}
		for _, m := range missing {
			t.Errorf("%s has a wrong path: %s", name, m)
		}
	}

	if checked < 30 {
		t.Errorf("checked %d scripts and workflows, want at least 30", checked)
	}
}

// missingInScript returns the paths in a script that begin with a directory at the root, or at the script's own, and do
// not exist. A script that changes its directory from there must arrive at the root.
func (d documents) missingInScript(script, text string) (missing []string) {
	for _, m := range shellPath.FindAllStringSubmatch(text, -1) {
		word := m[1]
		if endsInVariable := m[2] != ""; endsInVariable {
			word = path.Dir(word)
		}
		word = placeholder.ReplaceAllString(notOfPath.ReplaceAllString(word, ""), "")

		first, _, _ := strings.Cut(word, "/")
		if first == "." || !slices.Contains(d.paths, first) || slices.Contains(inDataDir, word) {
			continue
		}
		for _, name := range expandBraces(word) {
			if !d.has(name, ".") {
				missing = append(missing, name)
			}
		}
	}

	for _, m := range besideScript.FindAllStringSubmatch(text, -1) {
		target := path.Join(path.Dir(script), m[2])
		missesRoot := m[1] != "" && target != "."
		if missesRoot || !slices.Contains(d.paths, target) {
			missing = append(missing, m[0])
		}
	}
	return missing
}

// missingScripts returns the scripts that a Go file names, and that are neither at the root nor in its package.
func (d documents) missingScripts(source, text string) (missing []string) {
	for _, m := range scriptName.FindAllStringSubmatch(text, -1) {
		if !d.has(m[1], ".", path.Dir(source)) {
			missing = append(missing, m[1])
		}
	}
	return missing
}

// expandBraces returns the words that a shell makes of one like a/{b,c}.
func expandBraces(word string) (words []string) {
	at := braceList.FindStringSubmatchIndex(word)
	if at == nil {
		return []string{word}
	}

	for item := range strings.SplitSeq(word[at[2]:at[3]], ",") {
		words = append(words, expandBraces(word[:at[0]]+item+word[at[1]:])...)
	}
	return words
}

func TestScriptPathsFindWhatIsMissing(t *testing.T) {
	d := documents{paths: []string{".", "raft", "raft/log", "scripts", "scripts/tools.sh", "scripts/vm"}}
	for _, c := range []struct {
		text string
		want []string
	}{
		{"go test ./raft/... ./raft/log ./raft/old; cp bin/x /raft/y $dir/raft/z", []string{"raft/old"}},
		{"areas=(./raft/{log,gone}) # see raft/AREA, and raft/l*.", []string{"raft/gone"}},
		{`cat "raft/log/x$name" raft/lost/$name`, []string{"raft/lost"}},
		{`cd "$(dirname "$0")/../.." && "$(dirname "$0")/../tools.sh"`, nil},
		{`cd "$(dirname "$0")/.."`, []string{`cd "$(dirname "$0")/.."`}},
		{`"$(dirname "$0")/tools.sh"`, []string{`"$(dirname "$0")/tools.sh"`}},
	} {
		if got := d.missingInScript("scripts/vm/run.sh", c.text); !slices.Equal(got, c.want) {
			t.Errorf("missing in %q: got %q, want %q", c.text, got, c.want)
		}
	}

	const comment = "// scripts/tools.sh installs it (scripts/gone.sh)."
	want := []string{"scripts/gone.sh"}
	if got := d.missingScripts("raft/doc.go", comment); !slices.Equal(got, want) {
		t.Errorf("missing in %q: got %q, want %q", comment, got, want)
	}
}
