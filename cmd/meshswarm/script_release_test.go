package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/moby/go-archive"
	"github.com/rogpeppe/go-internal/testscript"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/meshswarm/meshswarm/internal/testing/compattest"
	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestLastReleaseScripts runs the scripts of the last release, from git's history, with today's program. Unlike those
// of TestScripts, they cannot be updated along with a change that breaks them.
func TestLastReleaseScripts(t *testing.T) {
	skiptest.Long(t)
	t.Parallel()
	commit, dir := releasedtest.Last().Commit, t.TempDir()
	var complaint bytes.Buffer
	git := exec.Command("git", "archive", commit, scriptDir)
	git.Stderr = &complaint
	scripts, err := git.Output()
	if err != nil {
		skiptest.Lacks(t, "git and the history up to %s (git fetch --unshallow): %v: %s", commit, err, &complaint)
	}
	if err := archive.Untar(bytes.NewReader(scripts), dir, &archive.TarOptions{NoLchown: true}); err != nil {
		t.Fatal(err)
	}

	const list = "testdata/accepted.txt"
	accepted, err := os.ReadFile(list)
	if err != nil {
		t.Fatal(err)
	}
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}

	found := replayAll(t, filepath.Join(dir, scriptDir))
	for _, complaint := range compattest.Judge(found, string(accepted), string(changelog)) {
		t.Errorf("%s: %s", list, complaint)
	}
}

// replayed matches the start of a script's line that a replay carries out, after its conditions and its negation.
var replayed = regexp.MustCompile(`(?m)^((?:\[\S+\] )*(?:! )?)(exec|stdout|stderr|grep|cmp|cmpenv|requests) `)

// replayAll runs the scripts in a directory, which it rewrites, and returns what would break a user's script.
func replayAll(t *testing.T, dir string) (found []compattest.Difference) {
	files, _ := filepath.Glob(filepath.Join(dir, "*.txtar")) // testscript fails if there are none
	for _, file := range files {
		script, err := txtar.ParseFile(file)
		if err != nil {
			t.Fatal(err)
		}
		script.Comment = replayed.ReplaceAll(script.Comment, []byte("${1}replay $2 "))
		if today, err := txtar.ParseFile(filepath.Join(scriptDir, filepath.Base(file))); err == nil {
			upgradeNode(script, today)
		}
		if err := os.WriteFile(file, txtar.Format(script), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var mu sync.Mutex
	params := scriptParams(t, dir)
	setup := params.Setup
	params.Setup = func(env *testscript.Env) error {
		r := new(replay)
		env.Values[replayKey{}] = r
		env.Defer(func() {
			mu.Lock()
			defer mu.Unlock()
			found = append(found, r.found...)
		})
		return setup(env)
	}
	params.Cmds["replay"] = func(ts *testscript.TestScript, neg bool, args []string) {
		ts.Value(replayKey{}).(*replay).line(ts, neg, args[0], args[1:])
	}
	t.Run("script", func(t *testing.T) { testscript.Run(t, params) }) // waits for the parallel scripts
	return found
}

type replayKey struct{}

// upgradeNode lets a script's node answer what it has learned in today's version of the script: new routes, new fields,
// and new lines at the start of a stream. It gets no new log, which a command with --follow would request forever.
func upgradeNode(script, today *txtar.Archive) {
	for _, answer := range today.Files {
		i := slices.IndexFunc(script.Files, func(f txtar.File) bool { return f.Name == answer.Name })
		switch {
		case !strings.HasPrefix(answer.Name, "api/"):
		case i < 0 && strings.HasSuffix(answer.Name, "/logs.json"):
		case i < 0:
			script.Files = append(script.Files, answer)
		case compattest.Keeps(string(script.Files[i].Data), string(answer.Data)):
			script.Files[i] = answer
		case bytes.HasSuffix(answer.Data, append([]byte("\n"), script.Files[i].Data...)):
			script.Files[i] = answer
		}
	}
}

func TestUpgradeNode(t *testing.T) {
	script := txtar.Parse([]byte("-- api/a --\n{}\n-- api/b --\n[1]\n-- api/s --\nend\n-- want --\n{}\n"))
	upgradeNode(script, txtar.Parse([]byte("-- api/a --\n{\"A\":1}\n-- api/b --\n[2]\n-- api/s --\ntime\nend\n"+
		"-- want --\n{\"A\":1}\n-- api/c --\n-- api/logs.json --\n")))

	want := "-- api/a --\n{\"A\":1}\n-- api/b --\n[1]\n-- api/s --\ntime\nend\n-- want --\n{}\n-- api/c --\n"
	if diff := cmp.Diff(want, string(txtar.Format(script))); diff != "" {
		t.Error(diff)
	}
}

// TestReplayFindsBreaks replays the script of an imaginary release, in which "# breaks: " precedes each difference.
func TestReplayFindsBreaks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	script, err := os.ReadFile("testdata/imaginary.txtar")
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "imaginary.txtar"), script, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	var got, want []string
	for _, match := range regexp.MustCompile(`# breaks: (.*)`).FindAllSubmatch(script, -1) {
		want = append(want, string(match[1]))
	}
	for _, d := range replayAll(t, dir) {
		got = append(got, d.What)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
