package project

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// No deploy deletes a file that git does not track, whichever checkout it comes from, unless it has --remove-leftovers.
// And a deploy that is not refused has brought each of git's edits and deletions.
func TestUntrackedFilesSurvive(t *testing.T) {
	for seed := range uint64(skiptest.Rounds(8, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			m := &gitModel{site: &site{T: t}, Rand: rand.New(rand.NewPCG(seed, 0))}
			m.laptop = m.commit(`+../.gitignore=dist/\n*.log +first=0`)
			m.tracked = map[string]string{"first": "0"}
			m.wasTracked = map[string]bool{"first": true}
			m.assumed = map[string]bool{}
			m.deployFrom(m.laptop)

			for step := range 40 {
				m.step(fmt.Sprint(step + 1))
			}
		})
	}
}

// gitModel is a laptop with a repository, from which all other checkouts come.
type gitModel struct {
	*site
	*rand.Rand
	laptop string
	// tracked has the committed files, and wasTracked all that ever were.
	tracked    map[string]string
	wasTracked map[string]bool
	// untracked has the laptop's other files.
	untracked []string
	// assumed has the files that a checkout without git has sent first. They count as tracked for other such checkouts.
	assumed map[string]bool
}

func (m *gitModel) pick(names ...string) string { return names[m.IntN(len(names))] }

func (m *gitModel) save(name, content string) {
	file := filepath.Join(m.laptop, "p", name)
	m.must(os.MkdirAll(filepath.Dir(file), 0o755))
	m.must(os.WriteFile(file, []byte(content), 0o644))
}

func (m *gitModel) step(value string) {
	switch m.IntN(10) {
	case 0:
		name := m.pick("first", "sub/page", "dist/forced")
		m.save(name, value)
		m.git(m.laptop, "add", "-f", "p/"+name)
		m.git(m.laptop, "commit", "-qm", "Edit")
		m.tracked[name] = value
		m.wasTracked[name] = true
	case 1:
		if len(m.tracked) > 0 {
			name := m.pick(slices.Sorted(maps.Keys(m.tracked))...)
			m.git(m.laptop, "rm", "-q", "p/"+name)
			m.git(m.laptop, "commit", "-qm", "Remove")
			delete(m.tracked, name)
		}
	case 2, 3:
		name := m.pick("dump", "sub/note", "new/draft", "dist/asset") + value + m.pick("", "", ".log")
		m.save(name, value)
		m.untracked = append(m.untracked, name)
	case 4:
		if len(m.untracked) > 0 {
			m.must(os.Remove(filepath.Join(m.laptop, "p", m.untracked[0])))
			m.untracked = m.untracked[1:]
		}
	case 5:
		m.write(m.pick("upload", "sub/upload", "dist/upload") + value + "=task")
	default:
		m.deployFromAnywhere()
	}
}

func (m *gitModel) deployFromAnywhere() {
	kind, dir := m.pick("laptop", "laptop", "clone", "shallow", "copy", "export"), m.laptop
	switch kind {
	case "clone", "export":
		dir = m.clone(m.laptop)
	case "shallow":
		dir = m.clone(m.laptop, "--depth=1")
	case "copy":
		dir = filepath.Join(m.TempDir(), "shop")
		m.must(os.CopyFS(dir, os.DirFS(m.laptop)))
	}
	hasGit := kind != "copy" && kind != "export"
	if !hasGit {
		m.must(os.RemoveAll(filepath.Join(dir, ".git")))
	}

	m.removes = m.IntN(6) == 0
	before := maps.Clone(m.files)
	_, refusal := m.try(dir)
	m.Log(kind, m.removes, m.tracked, m.untracked, refusal)
	if refusal != nil && (m.removes || !strings.Contains(refusal.Error(), "--remove-leftovers")) {
		m.Fatalf("the flag is no way out: %v", refusal)
	} else if refusal != nil {
		return
	}

	for name, content := range before {
		mayGo := m.removes || m.wasTracked[name] || (m.assumed[name] && !hasGit)
		if m.files[name] == "" && (!mayGo || content == "task") {
			m.Fatalf("the deploy has deleted %s", name)
		}
	}
	for name := range m.files {
		m.assumed[name] = m.assumed[name] || (before[name] == "" && !hasGit)
	}

	if !hasGit {
		return
	}
	for name := range m.wasTracked {
		isIgnoredLeftover := name == "dist/forced" && m.tracked[name] == ""
		if m.files[name] != m.tracked[name] && !isIgnoredLeftover {
			m.Fatalf("%s has %q, want %q", name, m.files[name], m.tracked[name])
		}
	}
}
