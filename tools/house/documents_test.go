package house

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	// namedPath finds what may be a path: words with a slash, and the names of source files.
	namedPath = regexp.MustCompile("(?:^|[ `])(?:\\./)?([\\w.*-]+(?:/[\\w.*-]*)+|[\\w*-]+\\.(?:go|md)\\b)")
	// notOfPath is the end of a word that follows a path: punctuation, /..., or a Go name.
	notOfPath = regexp.MustCompile(`(\.[A-Z][\w.]*|[./]+)$`)
	link      = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading   = regexp.MustCompile(`(?m)^#+ (.*)$`)
	fenced    = regexp.MustCompile("(?ms)^```.*?^```$")
	// notInAnchor is what GitHub drops from a heading for its anchor.
	notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
)

// TestDocuments: the paths that documents name exist, and so do the targets of their relative links.
func TestDocuments(t *testing.T) {
	tree := readDocuments(t, os.DirFS(root))
	if len(tree.texts) < 20 {
		t.Fatalf("found only %d documents", len(tree.texts))
	}
	for name := range tree.texts {
		for _, missing := range tree.missingPaths(name) {
			t.Errorf("%s names %s, which does not exist: name the file that has its content now", name, missing)
		}
		for _, broken := range tree.brokenLinks(name) {
			t.Errorf("%s links to %s, which does not exist", name, broken)
		}
	}
}

// documents is a repository with its Markdown files.
type documents struct {
	paths []string // of all files and directories
	texts map[string]string
}

func readDocuments(t *testing.T, files fs.FS) documents {
	t.Helper()
	d := documents{texts: map[string]string{}}
	err := fs.WalkDir(files, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.IsDir() && (name == "bin" || name == ".git" || e.Name() == "node_modules") {
			return fs.SkipDir
		}
		d.paths = append(d.paths, name)
		if path.Ext(name) == ".md" && !strings.Contains(name, "testdata/") {
			var text []byte
			text, err = fs.ReadFile(files, name)
			d.texts[name] = string(text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// has reports whether a path, which may have wildcards, exists in one of some directories. For "…", that is any.
func (d documents) has(name string, in ...string) bool {
	return slices.ContainsFunc(d.paths, func(p string) bool {
		return slices.ContainsFunc(in, func(dir string) bool {
			if dir == "…" {
				dir = path.Dir(p)
			}
			matches, _ := path.Match(path.Join(dir, name), p)
			return matches
		})
	})
}

// missingPaths returns the paths in a document that do not exist. A word with a slash is a path if it is a source file,
// or begins with a directory at the root. A path starts at the root, at the document, or at one that the same line has
// named before. A bare name without such a path, like doc.go, may be anywhere.
func (d documents) missingPaths(document string) (missing []string) {
	for line := range strings.Lines(d.texts[document]) {
		var named []string
		for _, m := range namedPath.FindAllStringSubmatch(line, -1) {
			name := notOfPath.ReplaceAllString(m[1], "")
			first, _, _ := strings.Cut(name, "/")
			source := path.Ext(name) == ".go" || path.Ext(name) == ".md"
			if !source && (first == name || first == "." || !slices.Contains(d.paths, first)) {
				continue
			}
			in := append([]string{".", path.Dir(document)}, named...)
			if first == name && len(named) == 0 {
				in = []string{"…"}
			}
			if !d.has(name, in...) {
				missing = append(missing, name)
			}
			if first != name {
				named = append(named, name, path.Dir(name))
			}
		}
	}
	return missing
}

// brokenLinks returns the relative links of a document whose file or heading does not exist.
func (d documents) brokenLinks(document string) (broken []string) {
	for _, m := range link.FindAllStringSubmatch(d.texts[document], -1) {
		file, anchor, _ := strings.Cut(m[1], "#")
		target := document
		if file != "" {
			target = path.Join(path.Dir(document), file)
		}
		found := slices.Contains(d.paths, target) && (anchor == "" || slices.Contains(anchors(d.texts[target]), anchor))
		if !found && !strings.Contains(file, "://") {
			broken = append(broken, m[1])
		}
	}
	return broken
}

func anchors(text string) (all []string) {
	for _, m := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
		all = append(all, strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return all
}

func TestDocumentsFindWhatIsMissing(t *testing.T) {
	d := readDocuments(t, fstest.MapFS{
		"sched/filter.go": {}, "sched/sched.go": {}, "raft/doc.go": {},
		"docs/b.md": {Data: []byte("# One, `two`\n```\n# comment\n```\n")},
		"docs/a.md": {Data: []byte("`sched/filter.go`, `sched.go`, `gone.go`, `doc.go`\n" +
			"`sched/lost.go`, `filter.go`\neach package's `doc.go`, and `none.go`\n" +
			"go test ./sched/... ./sched/old, `sched/f*.go`, `raft/x*.go`, and/or ./data\n" +
			"[a](b.md#one-two) [b](b.md#comment) [c](c.md) [d](#here) [e](../sched) [f](https://example.org)\n")},
	})
	want := []string{"gone.go", "doc.go", "sched/lost.go", "none.go", "sched/old", "raft/x*.go"}
	if got := d.missingPaths("docs/a.md"); !slices.Equal(got, want) {
		t.Errorf("%q are missing, not %q", got, want)
	}
	want = []string{"b.md#comment", "c.md", "#here"}
	if got := d.brokenLinks("docs/a.md"); !slices.Equal(got, want) {
		t.Errorf("%q are broken, not %q", got, want)
	}
}
